/**
 * Enforcement of namespace quotas on the node that receives the request. Each node serializes the changes
 * that it receives under one quota. No Raft log spans a namespace, so concurrent requests to different nodes
 * are checked independently, except for storage (storage-survey.ts).
 */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { WriteResponse } from "../../../api/writes.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { type Problem, ProblemError } from "../../../model/problems/problem.ts";
import { overQuotaProblem, unknownUseProblem } from "../../../format/quota.ts";
import {
  demandOf,
  hasLimits,
  useOf,
  type Demand,
  type DeploymentUse,
  type Intent,
  type NamespaceUse,
  type Quota,
  noUse,
  storageDemandOf,
} from "../../../model/quota/quota.ts";
import { anyOrder, breachesOf, grows, orderOf, type QuotaOrder } from "../../../model/quota/verdict.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import type { Quotas } from "../../fleet/quotas.ts";
import { lookUp } from "../deployments/look-up.ts";
import { KeyedMutex } from "../../../model/keyed-mutex.ts";
import { findDemand, namespaceUse, demandIn, type Finding, type NamespaceUsePorts } from "./namespace-use.ts";
import { withNodeCount } from "../../cohorts/find-nodes.ts";
import { reservesMore } from "../../../model/quota/storage.ts";
import { UseCount } from "./use-count.ts";
import { StorageSurvey, type PendingRequest, type StorageSurveyPorts } from "./storage-survey.ts";
import { nodeNameOf } from "../../cohorts/views/deployment-views.ts";
import { isPattern } from "../../../model/permissions/namespace-pattern.ts";
import { type Scope } from "./scope.ts";

export interface QuotaGatePorts extends NamespaceUsePorts {
  readonly directory: NamespaceUsePorts["directory"] & Pick<Directory, "confirm">;
  readonly quotas: Pick<Quotas, "covering">;
  readonly logger: Logger;
}

/** The changes that can increase quota use. */
export type GatedChange =
  | { readonly kind: "declare"; readonly spec: DeploymentSpec; readonly createOnly: boolean }
  | { readonly kind: "scale"; readonly replicas: number }
  | { readonly kind: "undo"; readonly to?: number };

/** A quota with limits, as it applies to a request. */
interface Limits extends Scope {
  readonly quota: Quota;
}

type Written = Outcome<WriteResponse, Problem>;

export class QuotaGate {
  readonly #ports: QuotaGatePorts & StorageSurveyPorts;
  readonly #survey: StorageSurvey;
  /** Serializes the changes that increase quota use, per quota. */
  readonly #growing = new KeyedMutex();

  constructor(ports: QuotaGatePorts & StorageSurveyPorts) {
    this.#ports = ports;
    this.#survey = new StorageSurvey(ports);
  }

  /** Calls `write` unless the quota refuses the change. */
  async pass(key: DeploymentKey, change: GatedChange, write: () => Promise<Written>): Promise<Written> {
    const ports = this.#ports;
    const { namespace } = key;
    const limits = await this.#limitsOf(namespace);
    if (limits === undefined || (change.kind === "scale" && change.replicas === 0)) return write();
    const { selector, quota } = limits;
    const finding = await findDemand(ports, deploymentIdOf(namespace, key.name));
    const demand = demandAfter(key, finding, change);
    if (!demand.ok) return demand;
    if (demand.value === undefined) return write();
    const wanted = demandIn(
      ports,
      change.kind === "scale" ? await withNodeCount(ports, demand.value) : demand.value,
    );
    const before = finding.kind === "declared" ? demandIn(ports, finding.demand) : undefined;
    const writeWithin = async (count: UseCount): Promise<Written> => {
      const problem = problemOf(limits, count, count.useWith(key.name, wanted));
      const outcome = problem === undefined ? await write() : refused(problem);
      if (outcome.ok && before === undefined) await this.#confirmIndexed(key, limits);
      return outcome;
    };
    const storage = storageDemandOf(wanted);
    if (quota.storageBytes !== undefined && reservesMore(before && storageDemandOf(before), storage))
      return this.#withStorage(limits, { demand: storage }, writeWithin);
    if (!grows(quota, before && useOf(before), useOf(wanted)))
      return writeWithin(new UseCount(before ? [before] : [], [], undefined));
    return this.#growing.run(selector, async () => writeWithin(await this.#count(limits, false)));
  }

  /**
   * Calls `begin` if the quota has room for `addedBytes` of snapshots, and otherwise rejects with ProblemError.
   * The bytes must be part of `snapshotBytesOf` when `begin` resolves.
   */
  async checkStorage<T>(
    namespace: string,
    addedBytes: number | undefined,
    begin: () => Promise<T>,
  ): Promise<T> {
    const { view, peers } = this.#ports;
    const limits = await this.#limitsOf(namespace);
    if (limits?.quota.storageBytes === undefined) return begin();
    const { selector, quota } = limits;
    // A full quota also refuses data that is empty, or whose size is unknown.
    const snapshotBytes = addedBytes || 1;
    return this.#withStorage(limits, { snapshotBytes }, (count) => {
      const wanted = [{ ...noUse("this request"), storageBytes: snapshotBytes }];
      // Users need snapshots most while machines are down, so only this node must respond.
      const missing = count.missingFor(quota, wanted).filter((name) => name === nodeNameOf(view, peers.self));
      if (missing.length > 0) throw new ProblemError(unknownUseProblem(selector, missing));
      const breaches = breachesOf(quota, count.held(), wanted);
      if (breaches.length > 0) throw new ProblemError(overQuotaProblem(selector, breaches));
      return begin();
    });
  }

  /** Rejects with ProblemError if a new snapshot of `bytes`, which already counts, is beyond the quota. */
  async checkExcess(namespace: string, bytes: number): Promise<void> {
    const limits = await this.#limitsOf(namespace);
    if (limits?.quota.storageBytes === undefined) return;
    const { selector, quota } = limits;
    const found = await this.#survey.find(limits);
    const others = { ...found, pending: [], snapshotBytes: Math.max(0, found.snapshotBytes - bytes) };
    const count = await namespaceUse(this.#ports, limits, others);
    const breaches = breachesOf(quota, count.held(), [{ ...noUse("this request"), storageBytes: bytes }]);
    if (breaches.length > 0) throw new ProblemError(overQuotaProblem(selector, breaches));
  }

  /** Returns an order in which `pass` would accept all the changes. Has no side effects. */
  async plan(namespace: string, { declared, deleted }: Intent): Promise<Outcome<QuotaOrder, Problem>> {
    const scope = await this.#limitsOf(namespace);
    if (scope === undefined) return ok(anyOrder);
    const { selector, quota } = scope;
    const hasVolumes = declared.some(({ limits }) => limits.volumes !== undefined);
    const count = await this.#count(scope, quota.storageBytes !== undefined && hasVolumes);
    const wanted = await Promise.all(
      declared.map(async (demand) => count.useWith(demand.name, await withNodeCount(this.#ports, demand))),
    );
    const missing = count.missingFor(quota, wanted);
    if (missing.length > 0) return refused(unknownUseProblem(selector, missing));
    const order = orderOf(quota, count.held(), { wanted, deleted }, (name) => count.useWith(name));
    if ("breaches" in order) return refused(overQuotaProblem(selector, order.breaches));
    return ok(isPattern(selector) ? { ...order, sharedQuota: selector } : order);
  }

  async use(selector: string, { storageBytes }: Quota): Promise<NamespaceUse> {
    return (await this.#count({ selector, home: selector }, storageBytes !== undefined)).view();
  }

  async #limitsOf(namespace: string): Promise<Limits | undefined> {
    const { name = namespace, quota = {} } = (await this.#ports.quotas.covering(namespace)) ?? {};
    return hasLimits(quota) ? { selector: name, home: namespace, quota } : undefined;
  }

  async #count(scope: Scope, withStorage: boolean): Promise<UseCount> {
    return namespaceUse(this.#ports, scope, withStorage ? await this.#survey.find(scope) : undefined);
  }

  #withStorage<T>(scope: Scope, request: PendingRequest, work: (count: UseCount) => Promise<T>): Promise<T> {
    return this.#growing.run(scope.selector, () =>
      this.#survey.publishing(scope, request, async () => work(await this.#count(scope, true))),
    );
  }

  /**
   * Waits until the directory lists a new deployment, so that the next quota check counts it. The creation
   * can be acknowledged before all directory nodes and voters know of the deployment, and the next request
   * may go to a node that does not know of it yet.
   */
  async #confirmIndexed(key: DeploymentKey, { selector }: Scope): Promise<void> {
    const { directory, logger, namespaces } = this.#ports;
    try {
      const { record } = await lookUp(this.#ports, deploymentIdOf(key.namespace, key.name));
      if (record !== undefined) await directory.confirm(record);
      if (isPattern(selector)) await namespaces.confirm(key.namespace);
    } catch (error) {
      logger.warn(
        "failed to add a new deployment to its namespace's index; quota checks may not count it yet",
        {
          name: deploymentName(key),
          error: String(error),
        },
      );
    }
  }
}

function problemOf({ selector, quota }: Limits, count: UseCount, wanted: DeploymentUse): Problem | undefined {
  const missing = count.missingFor(quota, [wanted]);
  if (missing.length > 0) return unknownUseProblem(selector, missing);
  const breaches = breachesOf(quota, count.held(), [wanted]);
  return breaches.length === 0 ? undefined : overQuotaProblem(selector, breaches);
}

/**
 * Returns the deployment's demand (replicas and limits) after the change, or undefined if the write will fail
 * or do nothing. The write then reports the reason itself.
 */
function demandAfter(
  key: DeploymentKey,
  finding: Finding,
  change: GatedChange,
): Outcome<Demand | undefined, Problem> {
  if (change.kind === "declare")
    return ok(change.createOnly && finding.kind === "declared" ? undefined : demandOf(change.spec));
  if (finding.kind === "absent") return ok(undefined);
  if (finding.kind === "unknown") return refused(unknownUseProblem(key.namespace, finding.unreachable));
  const { spec, demand, rollout, heldUpdate } = finding;
  if (change.kind === "scale") {
    // Scaling also applies to a held update, so count that update's peak replica count even if it currently
    // has zero replicas.
    const { replicas } = demandOf({ ...spec, replicas: change.replicas });
    return ok({ ...demand, replicas: Math.max(replicas, heldUpdate?.peak ?? 0) });
  }
  const former = rollout?.former.findLast(({ version, outcome }) =>
    change.to === undefined ? outcome === "ran" : version === change.to,
  );
  if (former?.limits !== undefined) return ok({ ...demand, limits: former.limits });
  if (rollout !== undefined && former === undefined) return ok(undefined);
  return refused({
    code: "no-steward",
    message: `cannot check the rollback against the quota of ${key.namespace}: the leader of ${deploymentName(key)} did not report the limits of earlier versions; nothing was changed`,
    next: "try again in a moment, or apply the earlier version's manifest",
  });
}
