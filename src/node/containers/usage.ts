/** Current resource usage of the containers on this node, and on all nodes. */
import { endpointIdOf } from "../../core/supervisor/containers/container-ids.ts";
import { containerLabel, deploymentLabel, replicaLabel } from "../../model/container/labels.ts";
import type { NodeId } from "../../model/ids.ts";
import { mainContainerName, isHolderTemplate } from "../../model/deployment/template.ts";
import type {
  ContainerCounters,
  ContainerUsageView,
  MachineUsage,
  NodeUsageView,
  UsageView,
} from "../../model/usage/usage.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ContainerRuntime, ContainerUsage } from "../../ports/container-runtime.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { jsonAs, jsonOf } from "../../wire/encoding/codec.ts";
import { nodeUsageViewSchema } from "../../wire/views/usage.ts";
import type { PromiseEntryView } from "../../core/supervisor/protocol.ts";
import { isAsleepOrWaking } from "../../model/deployment/sleep.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import { gather, type ListingPorts, type MemberSelection } from "../fleet/listings.ts";

export interface UsagePorts {
  readonly runtime: ContainerRuntime;
  readonly clock: Clock;
  readonly machineUsage: () => MachineUsage;
}

export async function ownUsage(
  { runtime, clock, machineUsage }: UsagePorts,
  { id, name }: { readonly id: NodeId; readonly name: string },
): Promise<NodeUsageView> {
  const usages = await runtime.usage();
  const containers = usages.map(containerView).filter((view) => view !== undefined);
  return {
    node: id,
    nodeName: name,
    atMs: clock.now(),
    machine: machineUsage(),
    containers: containers.toSorted(byPlace),
  };
}

const noUsage: ContainerCounters = {
  cpuMicros: 0,
  memoryBytes: 0,
  memoryLimitBytes: 0,
  pids: 0,
  readBytes: 0,
  writtenBytes: 0,
  receivedBytes: 0,
  sentBytes: 0,
};

/** Marks the containers of sleeping replicas, and adds the stopped containers, which the runtime does not list. */
export function withSleepingContainers(
  usage: NodeUsageView,
  entries: readonly PromiseEntryView[],
): NodeUsageView {
  const byId = new Map(usage.containers.map((one) => [one.id, one]));
  for (const { terms, report } of entries) {
    if (report.sleep === undefined || !isAsleepOrWaking(report)) continue;
    const { namespace, name, replica } = terms;
    const idStart = `${endpointIdOf(terms)}-`;
    for (const { name: container } of report.containers.filter(({ phase }) => phase === "running")) {
      const listed = usage.containers.find(
        (one) => one.container === container && one.id.startsWith(idStart),
      );
      const view = listed ?? {
        namespace,
        name,
        replica,
        container,
        id: `${idStart}${container}-asleep`,
        ...noUsage,
      };
      byId.set(view.id, { ...view, sleep: report.sleep });
    }
  }
  return { ...usage, containers: [...byId.values()].toSorted(byPlace) };
}

/** Leaves out the idle containers of shared replicated volumes, which are not replicas of a user. */
export function withoutHolders(usage: NodeUsageView, entries: readonly PromiseEntryView[]): NodeUsageView {
  const idStarts = entries.flatMap(({ terms }) =>
    isHolderTemplate(terms.template) ? `${endpointIdOf(terms)}-` : [],
  );
  return {
    ...usage,
    containers: usage.containers.filter(({ id }) => !idStarts.some((one) => id.startsWith(one))),
  };
}

/** Adds the requests of the deployments that this node leads. */
export function withTraffic(usage: NodeUsageView, members: readonly CohortMember[]): NodeUsageView {
  const traffic = members.flatMap((member) => {
    const { namespace, name } = member.record;
    const figures = member.state?.spec.programs && member.isCurrentLeader && member.leaderFacts.traffic;
    return figures ? { namespace, name, ...figures } : [];
  });
  return traffic.length === 0 ? usage : { ...usage, traffic };
}

/** Returns undefined for a container that belongs to no deployment. */
function containerView({ labels, atMs: _atMs, ...usage }: ContainerUsage): ContainerUsageView | undefined {
  const [namespace, name] = (labels[deploymentLabel] ?? "").split("/");
  const replica = Number(labels[replicaLabel]);
  if (namespace === undefined || name === undefined || !Number.isSafeInteger(replica)) return undefined;
  return { namespace, name, replica, container: labels[containerLabel] ?? mainContainerName, ...usage };
}

function byPlace(a: ContainerUsageView, b: ContainerUsageView): number {
  const key = (one: ContainerUsageView): string => `${one.namespace}/${one.name}`;
  if (key(a) !== key(b)) return key(a) < key(b) ? -1 : 1;
  return a.replica - b.replica || (a.container < b.container ? -1 : 1);
}

/** Collects the usage of every node that responds in time, and lists the others as unreachable. */
export async function gatherUsage(
  ports: ListingPorts,
  selection: MemberSelection,
  read: () => Promise<NodeUsageView>,
): Promise<UsageView> {
  const own = async () => ({ json: jsonOf(nodeUsageViewSchema, await read()) });
  const { rows, ...page } = await gather(ports, selection, {
    method: methods.usage,
    request: () => ({}),
    own,
    row: ({ name }, { json }) => ({ ...jsonAs(nodeUsageViewSchema, json), nodeName: name }),
  });
  return { nodes: rows.toSorted((a, b) => (a.nodeName < b.nodeName ? -1 : 1)), ...page };
}
