/**
 * API requests for quotas: listing them with their use, setting them, and checking whether an apply would
 * pass.
 */
import type { QuotasApi } from "../../../api/namespaces.ts";
import type { NamespaceChange, NamespaceView } from "../../../model/network/network-views.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import {
  isEmptyQuota,
  limitedResources,
  type Intent,
  type NamedQuota,
  type Quota,
} from "../../../model/quota/quota.ts";
import type { QuotaOrder } from "../../../model/quota/verdict.ts";
import { caughtUpWithinMs } from "../../fleet/directory/fleet-record.ts";
import type { Namespaces } from "../../fleet/namespaces.ts";
import type { Quotas } from "../../fleet/quotas.ts";
import type { QuotaGate } from "./quota-gate.ts";
import type { WaitingClient } from "../../../api/writes.ts";
import { isPattern, selects } from "../../../model/permissions/namespace-pattern.ts";
import type { DeploymentsApi } from "../../../api/deployments.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { needsOf } from "../../../model/deployment/template.ts";
import { unenforcedLimit } from "../../../model/quota/enforcement.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";

export interface QuotaRequestsPorts {
  readonly quotas: Pick<Quotas, "of" | "covering" | "all" | "set" | "restore">;
  readonly namespaces: Pick<Namespaces, "list" | "open">;
  readonly gate: Pick<QuotaGate, "use" | "plan">;
  readonly deployments: Pick<DeploymentsApi, "list">;
  readonly discovery: Pick<Discovery, "locate">;
}

export class QuotaRequests implements QuotasApi {
  readonly #ports: QuotaRequestsPorts;

  constructor(ports: QuotaRequestsPorts) {
    this.#ports = ports;
  }

  async namespaces(): Promise<readonly NamespaceView[]> {
    const { namespaces, quotas, gate } = this.#ports;
    const [listed, byName] = await Promise.all([namespaces.list(), quotas.all()]);
    const views = new Map(listed.map((view) => [view.name, view]));
    await Promise.all(
      Array.from(byName, async ([name, quota]) => {
        const matching = isPattern(name) ? listed.filter((one) => selects(name, one.name)) : [];
        const deployments = matching.reduce((sum, one) => sum + one.deployments, 0);
        const view = views.get(name) ?? { name, isOpen: false, deployments };
        views.set(name, { ...view, quota, use: await gate.use(name, quota) });
      }),
    );
    return [...views.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  of(namespace: string): Promise<Quota | undefined> {
    return this.#ports.quotas.of(namespace);
  }

  covering(namespace: string): Promise<NamedQuota | undefined> {
    return this.#ports.quotas.covering(namespace);
  }

  async set(name: string, quota: Quota, client?: WaitingClient): Promise<Outcome<NamespaceChange, Problem>> {
    const { namespaces, quotas, gate } = this.#ports;
    const problem = await this.#unenforcedProblem(name, quota);
    if (problem !== undefined) return refused(problem);
    const entered = await quotas.set(name, quota, client);
    if (!entered.ok) return entered;
    const bounds = isEmptyQuota(quota) ? {} : { quota, use: await gate.use(name, quota) };
    const isOpen = namespaces.open?.includes(name) ?? false;
    return ok({ name, isOpen, ...entered.value, withinMs: caughtUpWithinMs, ...bounds });
  }

  restore(saved: readonly NamedQuota[], createdNamespaces: ReadonlySet<string>): Promise<void> {
    return this.#ports.quotas.restore(saved, createdNamespaces);
  }

  plan(namespace: string, intent: Intent): Promise<Outcome<QuotaOrder, Problem>> {
    return this.#ports.gate.plan(namespace, intent);
  }

  /** Refuses a new kind of limit that would not confine a running replica, because a quota stops no replica. */
  async #unenforcedProblem(name: string, quota: Quota): Promise<Problem | undefined> {
    const { quotas, deployments, discovery } = this.#ports;
    const before = await quotas.of(name);
    const added = limitedResources.filter((one) => quota[one] !== undefined && before?.[one] === undefined);
    if (added.length === 0) return undefined;
    const limits = Object.fromEntries(added.map((one) => [one, quota[one]]));
    const listed = await deployments.list(isPattern(name) ? undefined : name);
    for (const view of listed.filter(isKnown).filter(({ namespace }) => selects(name, namespace)))
      for (const { node, nodeName } of view.replicas) {
        const found = await discovery.locate(node);
        const warnings = (found.kind === "found" && found.member.meta.warnings) || [];
        const missing = warnings.flatMap(({ kind, subject = "" }) =>
          kind === "missing-cgroup" ? subject : [],
        );
        const cause = unenforcedLimit(limits, missing, needsOf(view.spec.template));
        if (cause !== undefined)
          return {
            code: "conflict",
            message: `${deploymentName(view)} runs on ${nodeName}, where ${cause}; nothing was changed`,
            next: `first stop that deployment, drain ${nodeName}, or enable the cgroup controller there`,
          };
      }
    return undefined;
  }
}
