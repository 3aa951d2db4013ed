/**
 * Computation of how much of its quota a namespace uses. The namespace's index in the directory lists the
 * deployments, and their leaders provide the specs. The spec in a cohort record may lag behind the
 * leader's, so it is used only for a cohort without a leader.
 */
import type { Members } from "../../../core/cohort/messages.ts";
import { spreadOver } from "../../../core/cohort/scheduling/everywhere.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { demandOf, type Demand } from "../../../model/quota/quota.ts";
import type { HeldUpdateView, RolloutView } from "../../../model/views.ts";
import type { CohortMembers } from "../../cohorts/cohort-members.ts";
import { nodeNameOf, type FleetView } from "../../cohorts/views/deployment-views.ts";
import { indexRefOf } from "../../fleet/directory/cohort-records.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import { missingDirectoryNodes, lookUp, type LookUpPorts } from "../deployments/look-up.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { isDeployment } from "../../../model/deployment/workload.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { UseCount } from "./use-count.ts";
import type { FoundStorage } from "./storage-survey.ts";
import { selects } from "../../../model/permissions/namespace-pattern.ts";
import { inBatches } from "../../fleet/directory/forwarder.ts";
import { nameIn, namespacesIn, reservationsIn, type Scope, type ScopePorts } from "./scope.ts";

export interface NamespaceUsePorts extends LookUpPorts {
  readonly cohortMembers: LookUpPorts["cohortMembers"] & Pick<CohortMembers, "allCreated">;
  readonly directory: Pick<Directory, "lookUp" | "get">;
  readonly discovery: Discovery;
  readonly fleet: () => Members;
  readonly view: FleetView;
  readonly viewOf: (record: CohortRecord) => Promise<ListedDeployment>;
}

export type Finding =
  | {
      readonly kind: "declared";
      readonly spec: DeploymentSpec;
      readonly demand: Demand;
      readonly rollout?: RolloutView | undefined;
      readonly heldUpdate?: HeldUpdateView | undefined;
    }
  | { readonly kind: "absent" }
  | { readonly kind: "unknown"; readonly unreachable: readonly string[] };

export async function findDemand(ports: NamespaceUsePorts, deployment: DeploymentId): Promise<Finding> {
  const { record, ...read } = await lookUp(ports, deployment);
  if (record === undefined) {
    const unreachable = missingDirectoryNodes(ports.discovery, deployment, read);
    return unreachable.length === 0 ? { kind: "absent" } : { kind: "unknown", unreachable };
  }
  if (record.deleted) return { kind: "absent" };
  const view = await ports.viewOf(record);
  if (view.status !== "active") return { kind: "absent" };
  const { spec, rollout, heldUpdate } = isKnown(view) ? view : {};
  const known =
    view.freshness.source === "steward"
      ? spec
      : ((await ports.directory.lookUp(deployment)).record?.declaration?.spec ?? spec);
  if (known !== undefined)
    return {
      kind: "declared",
      spec: known,
      demand: withHeld(demandOf(known), heldUpdate),
      rollout,
      heldUpdate,
    };
  return { kind: "unknown", unreachable: record.voters.map((id) => nodeNameOf(ports.view, id)) };
}

/**
 * Returns the larger of the current version's demand and the held update's, because the update may proceed or
 * be cancelled without another quota check.
 */
function withHeld(demand: Demand, held: HeldUpdateView | undefined): Demand {
  if (held === undefined) return demand;
  const cpuMillis = Math.max(demand.limits.cpuMillis, held.limits.cpuMillis);
  const memoryBytes = Math.max(demand.limits.memoryBytes, held.limits.memoryBytes);
  const volumes = [demand, held].flatMap((one) => one.limits.volumes ?? []);
  const limits = { ...demand.limits, ...held.limits, cpuMillis, memoryBytes, volumes };
  const replicas = held.desired === 0 ? 0 : (held.peak ?? held.desired);
  return { ...demand, replicas: Math.max(demand.replicas, replicas), limits };
}

/**
 * Returns the demand with its replica count. A deployment that runs on every node counts one replica per currently
 * eligible machine. With a partial view, the count must come from the leader or from `withNodeCount`.
 */
export function demandIn({ fleet, discovery }: NamespaceUsePorts, demand: Demand): Demand {
  return demand.place === undefined || discovery.isPartial ? demand : spreadOver(demand, fleet().alive);
}

/** The survey for `storage` must come first, so that a concurrent request is either pending there or declared here. */
export async function namespaceUse(
  ports: NamespaceUsePorts & ScopePorts,
  scope: Scope,
  storage: FoundStorage | undefined,
): Promise<UseCount> {
  const { names, unreachable: unlisted } = await namespacesIn(ports, scope);
  const unreachable = new Set(unlisted);
  const namespaceById = new Map<DeploymentId, string>();
  await inBatches(ports.discovery, names, async (namespace) => {
    const index = indexRefOf(namespace);
    const { entries, ...read } = await ports.directory.get(index);
    for (const { id, isPresent } of entries) if (isPresent) namespaceById.set(id, namespace);
    for (const name of missingDirectoryNodes(ports.discovery, index.key, read)) unreachable.add(name);
  });
  for (const { record } of await ports.cohortMembers.allCreated())
    if (selects(scope.selector, record.namespace) && isDeployment(record))
      namespaceById.set(record.deployment, record.namespace);
  const demands = await Promise.all(
    Array.from(namespaceById, async ([id, namespace]): Promise<readonly Demand[]> => {
      const finding = await findDemand(ports, id);
      if (finding.kind === "unknown") for (const name of finding.unreachable) unreachable.add(name);
      if (finding.kind !== "declared") return [];
      const { name, limits, ...demand } = demandIn(ports, finding.demand);
      const volumes = reservationsIn(scope, namespace, limits.volumes ?? []);
      return [{ ...demand, name: nameIn(scope, namespace, name), limits: { ...limits, volumes } }];
    }),
  );
  return new UseCount(demands.flat(), [...unreachable].toSorted(), storage);
}
