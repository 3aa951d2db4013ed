/**
 * Admission checks that involve other deployments: conflicts of published ports, and growth of a deployment
 * with a raised priority, which may preempt other replicas. No Raft log spans deployments, so the node that
 * receives the request runs the checks. If two claims on a port pass concurrently, `port-table.ts` gives the
 * port to the older claim.
 */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { WriteResponse } from "../../../api/writes.ts";
import { claimedPlaces, isCovered, takenPortsProblem } from "../../../model/network/port-claims.ts";
import { portsConflict, formatHostPort } from "../../../model/network/host-port.ts";
import { refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { demandOf } from "../../../model/quota/quota.ts";
import { isPrivilegedPort, type Confinement } from "../../../model/permissions/confinement.ts";
import { growthProblem, hasRaisedPriority, type Size } from "../../../model/permissions/priority-growth.ts";
import { deploymentName, type DeploymentSpec, type PortSpec } from "../../../model/deployment/spec.ts";
import { needsOf, portsOf } from "../../../model/deployment/template.ts";
import type { FormerVersionView } from "../../../model/views.ts";
import { isScheduledJob, workloadOf } from "../../../model/deployment/workload.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import type { Quotas } from "../../fleet/quotas.ts";
import { findDemand, demandIn, type Finding } from "../quotas/namespace-use.ts";
import type { GatedChange, QuotaGate } from "../quotas/quota-gate.ts";
import { TakenPorts, type TakenPortsPorts } from "./taken-ports.ts";
import { allPortsOf } from "../../../model/network/published-aliases.ts";
import { exposureOf, withKeptPorts } from "../../../model/network/exposure.ts";

export interface AdmissionPorts extends TakenPortsPorts {
  readonly quotas: Pick<Quotas, "of" | "covering">;
}

/**
 * A change to check. `run` is a job run that a user starts, either directly or by restarting a job that has
 * no schedule.
 */
export type AdmittedChange = GatedChange | { readonly kind: "run" };

interface AdmissionOptions extends Confinement {
  /**
   * True for a dry run. Port conflicts within the namespace are then ignored, because the same apply may free
   * the port first.
   */
  readonly isPlan?: true;
}

type Declared = Extract<Finding, { readonly kind: "declared" }>;

export class Admission {
  readonly #ports: AdmissionPorts;
  readonly #quotaGate: Pick<QuotaGate, "pass">;
  readonly #taken: TakenPorts;

  constructor(ports: AdmissionPorts, quotaGate: Pick<QuotaGate, "pass">) {
    this.#quotaGate = quotaGate;
    this.#ports = ports;
    this.#taken = new TakenPorts(ports);
  }

  /** Calls `write` unless these checks or the namespace's quota refuse the change. */
  async pass(
    key: DeploymentKey,
    change: AdmittedChange,
    confinement: Confinement,
    write: () => Promise<Outcome<WriteResponse, Problem>>,
  ): Promise<Outcome<WriteResponse, Problem>> {
    const problem = await this.#problemOf(key, change, confinement);
    if (problem !== undefined) return refused(problem);
    return change.kind === "run" ? write() : this.#quotaGate.pass(key, change, write);
  }

  /** Returns the spec with the `kept` ports that it takes over from another deployment, such as a renamed one. */
  async withKeptPorts(spec: DeploymentSpec): Promise<DeploymentSpec> {
    const rivals = this.#taken
      .rivalsFor(spec, allPortsOf(spec))
      .filter((one) => one.namespace === spec.namespace);
    const ids = new Set(rivals.map(({ namespace, name }) => deploymentIdOf(namespace, name)));
    const found = await Promise.all(ids.values().map((id) => findDemand(this.#ports, id)));
    return withKeptPorts(
      spec,
      found.flatMap((one) => (one.kind === "declared" ? one.spec : [])),
    );
  }

  /** Like `pass`, for a restart of `spec`. Only the restart of a job without a schedule is checked, because it begins a run. */
  passRestart(
    spec: DeploymentSpec,
    confinement: Confinement,
    write: () => Promise<Outcome<WriteResponse, Problem>>,
  ): Promise<Outcome<WriteResponse, Problem>> {
    const beginsRun = workloadOf(spec).kind === "job" && !isScheduledJob(spec) && !isStopped(spec);
    return beginsRun ? this.pass(spec, { kind: "run" }, confinement, write) : write();
  }

  /**
   * For a dry run, returns the error that declaring `spec` would give a user with the `editor` role. An
   * operator's dry run needs no check here, because an operator's client sees all deployments.
   */
  async plan(spec: DeploymentSpec, { isConfined }: Confinement): Promise<Problem | undefined> {
    const change = { kind: "declare", spec, createOnly: false } as const;
    return isConfined && this.#problemOf(spec, change, { isConfined, isPlan: true });
  }

  /** For a dry run, returns the error that a rollback to the version `to` would give, apart from the quota. */
  planRollback(key: DeploymentKey, to: number, confinement: Confinement): Promise<Problem | undefined> {
    return this.#problemOf(key, { kind: "undo", to }, { ...confinement, isPlan: true });
  }

  /** Returns the error that `pass` would give for a declaration, apart from the quota. */
  check(spec: DeploymentSpec, confinement: Confinement): Promise<Problem | undefined> {
    return this.#problemOf(spec, { kind: "declare", spec, createOnly: false }, confinement);
  }

  async #problemOf(
    key: DeploymentKey,
    change: AdmittedChange,
    options: AdmissionOptions,
  ): Promise<Problem | undefined> {
    // With a partial view, only the scheduler keeps two claims on a port apart, and it sees only templates.
    if (
      change.kind === "declare" &&
      this.#ports.discovery.isPartial &&
      allPortsOf(change.spec).length > portsOf(change.spec.template).length
    )
      return {
        code: "unsupported",
        message: "an alias cannot publish ports in a fleet with partial views",
        next: "publish them in ports",
      };
    if (!this.#mayConcernOthers(key, change, options)) return undefined;
    const finding = await findDemand(this.#ports, deploymentIdOf(key.namespace, key.name));
    const held = finding.kind === "declared" ? finding : undefined;
    // Let the write itself report that the deployment already exists, or does not exist.
    if (change.kind === "declare" ? change.createOnly && held !== undefined : finding.kind === "absent")
      return undefined;
    // A declaration states its own ports, so it can be checked without the current spec. The exception is a
    // declaration with a raised priority, whose growth is measured against the current spec.
    const needsHeld = change.kind !== "declare" || hasRaisedPriority(change.spec.place);
    if (finding.kind === "unknown" && (needsHeld || options.isConfined !== true))
      return options.isConfined === true ? unknownProblem(key) : undefined;
    const growth = held && options.isConfined === true ? await this.#growthProblem(held, change) : undefined;
    return growth ?? this.#portProblem(key, held, change, options);
  }

  /**
   * Returns whether the change may affect other deployments' ports or preempt their replicas. Most changes
   * can do neither, and so need no request to another node.
   */
  #mayConcernOthers(key: DeploymentKey, change: AdmittedChange, { isConfined }: Confinement): boolean {
    if (change.kind === "run") return isConfined === true;
    if (change.kind === "undo") return true;
    if (change.kind === "scale")
      return change.replicas > 0 && (isConfined === true || this.#taken.hasLostPort(key));
    const ports = allPortsOf(change.spec);
    if (isConfined === true) return hasRaisedPriority(change.spec.place) || claimedPlaces(ports).length > 0;
    return ports.some(({ address }) => address !== undefined) || this.#taken.rivalsFor(key, ports).length > 0;
  }

  async #growthProblem(held: Declared, change: AdmittedChange): Promise<Problem | undefined> {
    const { namespace, name, place } = change.kind === "declare" ? change.spec : held.spec;
    // Only growth at an already raised priority is checked here. If an editor tries to raise the priority,
    // the deployment's cohort refuses the change.
    if (!hasRaisedPriority(place) || !hasRaisedPriority(held.spec.place)) return undefined;
    const now = this.#sizeOf(held.spec);
    const before = change.kind === "run" ? { ...now, replicas: 0 } : now;
    const after = this.#sizeAfter(held, change);
    return growthProblem({ namespace, name, place, before, after }, await this.#ports.quotas.of(namespace));
  }

  #sizeAfter(held: Declared, change: AdmittedChange): Size {
    if (change.kind === "declare") return this.#sizeOf(change.spec);
    if (change.kind === "scale") return this.#sizeOf({ ...held.spec, replicas: change.replicas });
    const now = this.#sizeOf(held.spec);
    const former = change.kind === "undo" ? undoTargetOf(held, change.to) : undefined;
    return { ...now, limits: former?.limits ?? now.limits, reserved: former?.reserved ?? now.reserved };
  }

  #sizeOf(spec: DeploymentSpec): Size {
    const demand = demandOf(spec);
    const { replicas } = demandIn(this.#ports, demand);
    return { replicas, limits: demand.limits, reserved: needsOf(spec.template).resources };
  }

  async #portProblem(
    key: DeploymentKey,
    held: Declared | undefined,
    change: AdmittedChange,
    { isConfined, isPlan }: AdmissionOptions,
  ): Promise<Problem | undefined> {
    const currentPorts = held === undefined ? [] : allPortsOf(held.spec);
    const { ports, replicas } = portsAfter(held, change);
    const isAdded = (port: PortSpec): boolean =>
      claimedPlaces([port]).some((one) => !isCovered(claimedPlaces(currentPorts), one));
    const added = ports.filter(isAdded);
    // An editor must not expose a privileged port that an operator published only locally. The cohort's own
    // check misses this case, because it ignores `local` when it compares privileged ports.
    const widened = isConfined === true ? claimedPlaces(added).find(isPrivilegedPort) : undefined;
    if (widened !== undefined && claimedPlaces(currentPorts).some((one) => portsConflict(one, widened)))
      return {
        code: "forbidden",
        message: `${deploymentName(key)} would publish host port ${formatHostPort(widened)} on more addresses, which only an operator may do`,
      };
    const started = held?.spec.replicas === 0 && replicas > 0 ? ports.filter((port) => !isAdded(port)) : [];
    // When a service is renamed, the new deployment is first declared with zero replicas while the old
    // deployment still has the port. That overlap is allowed.
    const mayBeSuccessor = held === undefined && replicas === 0;
    const rivals = [
      ...this.#taken.rivalsFor(key, added),
      ...this.#taken.rivalsFor(key, started).filter((rival) => this.#taken.losesTo(key, rival)),
    ].filter(({ namespace }) => {
      if (namespace === key.namespace) return !mayBeSuccessor && isPlan !== true;
      return !mayBeSuccessor || isConfined === true;
    });
    const claimed = takenPortsProblem(
      key,
      await this.#taken.confirmed(rivals, change.kind === "declare" ? change.spec : held?.spec),
    );
    // An operator may publish a port that a host process uses on some machines. The port then works on the
    // other machines.
    // Replicas reach a public port on every machine, also where a host process has that port.
    const isOpened = (port: PortSpec): boolean =>
      change.kind === "declare" &&
      exposureOf(port, change.spec.exposure ?? {}) === "public" &&
      exposureOf(port, held?.spec.exposure) === "private";
    const checked = ports
      .filter((port) => isAdded(port) || started.includes(port) || isOpened(port))
      .filter(
        (port) =>
          claimedPlaces([port]).length > 0 &&
          (port.address !== undefined || (isConfined === true && port.direct === undefined)),
      );
    return claimed ?? takenPortsProblem(key, await this.#taken.onMachines(key, checked));
  }
}

function portsAfter(
  held: Declared | undefined,
  change: AdmittedChange,
): { readonly ports: readonly PortSpec[]; readonly replicas: number } {
  if (change.kind === "declare") return { ports: allPortsOf(change.spec), replicas: change.spec.replicas };
  if (held === undefined) return { ports: [], replicas: 0 };
  const { replicas } = held.spec;
  if (change.kind === "undo") return { ports: undoTargetOf(held, change.to)?.ports ?? [], replicas };
  return { ports: allPortsOf(held.spec), replicas: change.kind === "scale" ? change.replicas : replicas };
}

/**
 * Returns the version that an undo restores. Returns undefined if no version is given and there is a held
 * update, because the undo then only drops that update.
 */
export function undoTargetOf(
  { spec, rollout, heldUpdate }: Pick<Declared, "spec" | "rollout" | "heldUpdate">,
  to: number | undefined,
): FormerVersionView | undefined {
  if (to !== undefined) return rollout?.former.find(({ version }) => version === to);
  if (heldUpdate !== undefined) return undefined;
  return rollout?.former.findLast(({ outcome }) =>
    workloadOf(spec).kind === "job" ? outcome !== "failed" : outcome === "ran",
  );
}

function unknownProblem(key: DeploymentKey): Problem {
  return {
    code: "no-steward",
    message: `cannot check the ports and priority of the deployment ${deploymentName(key)}, because none of the nodes that store its state responds; nothing was changed`,
    next: "try again in a moment",
  };
}
