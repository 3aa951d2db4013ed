/** The replicas and the free capacity of each machine, as they are or as a plan leaves them. */
import { leaseMs } from "../cohort/lease.ts";
import { isStopped } from "../deployment/replica-count.ts";
import { deploymentName, type DeploymentSpec, type Resources } from "../deployment/spec.ts";
import { canOverlap, usesData } from "../deployment/template.ts";
import { isScheduledJob } from "../deployment/workload.ts";
import { isUp } from "../fleet/member.ts";
import type { DeploymentName } from "../ids.ts";
import { isEverywhere, placeText } from "../scheduling/constraints.ts";
import { templateNeeds, type NodePlacement, type ReplicaNeeds } from "../scheduling/node-placement.ts";
import { noResources, subtract } from "../scheduling/resources.ts";
import type { NodeView, ReplicaView } from "../views.ts";
import { ownersOf } from "./data-risks.ts";
import { suitableNodes } from "./machines.ts";
import type { FleetFacts, Subject } from "./risk.ts";
import { hasLocalData } from "../storage/replica-data.ts";

export interface Machine extends Omit<NodePlacement, "node" | "nextRuns" | "pending"> {
  readonly node: NodeView;
  /** The reservations that belong to no known replica, on a machine that sent no report. */
  readonly unknown: Resources;
}

export interface FleetLoad {
  /** The live machines by name. */
  readonly machines: ReadonlyMap<string, Machine>;
  /** The planned replicas, which may start on any machine that fits. */
  readonly unplaced: readonly ReplicaNeeds[];
  /** As in `NodePlacement`, for the whole fleet. */
  readonly nextRuns: readonly ReplicaNeeds[];
  readonly pending: readonly ReplicaNeeds[];
  /** The planned deployments whose present replicas say nothing about the future ones. */
  readonly rescheduled: ReadonlySet<DeploymentName>;
}

export function needsOfSpec(spec: DeploymentSpec, replica = 0): ReplicaNeeds {
  return {
    deployment: deploymentName(spec),
    replica,
    ...templateNeeds(spec, spec.job !== undefined),
    ...((!canOverlap(spec.template) || spec.disruption !== undefined) && { isBound: true }),
  };
}

export function placedReplicas({ view }: Subject): readonly ReplicaView[] {
  return (view?.replicas ?? []).filter(({ phase }) => !["broken", "releasing", "stopped"].includes(phase));
}

export function isPlanned({ spec, view }: Subject): boolean {
  return view?.spec !== spec;
}

/** Returns whether one of the nodes is unknown, as most are with a partial view. */
export function isOutsideView({ machines }: FleetLoad, nodeNames: readonly string[]): boolean {
  return nodeNames.some((name) => !machines.has(name));
}

export function loadOf(fleet: FleetFacts): FleetLoad {
  const changed = fleet.subjects.filter(isRescheduled);
  const removed = new Set([...changed.map(({ spec }) => deploymentName(spec)), ...(fleet.deleted ?? [])]);
  const planned = changed.flatMap((subject) => plannedReplicas(subject, fleet));
  const added = Map.groupBy(planned, ({ nodeName }) => nodeName);
  const isRemoved = ({ deployment = "" }: ReplicaNeeds): boolean => removed.has(deployment);
  const machines = presentMachines(fleet).map((machine): Machine => {
    const gone = machine.replicas.filter(isRemoved);
    const come = (added.get(machine.node.name) ?? []).map(({ needs }) => needs);
    return {
      ...machine,
      free: subtract(subtract(machine.free, totalOf(gone), -1), totalOf(come)),
      freeSlots: machine.freeSlots + gone.length - come.length,
      replicas: [...machine.replicas.filter((one) => !isRemoved(one)), ...come],
    };
  });
  const unplaced = (added.get(undefined) ?? []).map(({ needs }) => needs);
  return {
    machines: new Map(machines.map((machine) => [machine.node.name, machine])),
    unplaced,
    nextRuns: nextRunsOf(fleet).filter((one) => !isRemoved(one)),
    pending: (fleet.placement ?? []).flatMap(({ pending }) => pending).filter((one) => !isRemoved(one)),
    rescheduled: removed,
  };
}

export function totalOf(replicas: readonly ReplicaNeeds[]): Resources {
  return replicas.reduce((sum, { resources }) => subtract(sum, resources, -1), noResources);
}

/** A machine without a report has the replicas that the subjects list, and the default settings. */
function presentMachines({ nodes, subjects, placement = [] }: FleetFacts): readonly Machine[] {
  const reports = new Map(placement.map((report) => [report.node, report]));
  const listed = Map.groupBy(
    subjects.flatMap((subject) =>
      placedReplicas(subject).map((one) => ({ ...one, spec: subject.view?.spec ?? subject.spec })),
    ),
    ({ node }) => node,
  );
  return nodes.filter(isUp).map((node): Machine => {
    const report = reports.get(node.id);
    if (report !== undefined) return { ...report, node, unknown: noResources };
    const replicas = (listed.get(node.id) ?? []).map(({ spec, replica }) => needsOfSpec(spec, replica));
    // The free disk space also shrinks without reservations.
    const { cpuMillis, memoryBytes } = subtract(subtract(node.capacity, node.free), totalOf(replicas));
    const unknown = { cpuMillis: Math.max(0, cpuMillis), memoryBytes: Math.max(0, memoryBytes) };
    const defaults = {
      freeSlots: Infinity,
      recovers: true,
      keepsStandbyImages: true,
      sharesImages: true,
      leaseMs,
    };
    return { ...defaults, node, free: node.free, replicas, unknown };
  });
}

/** A planned job replaces the one that its leader reports. */
function nextRunsOf({ subjects, placement = [] }: FleetFacts): readonly ReplicaNeeds[] {
  const planned = subjects.filter(isPlanned).map(({ spec }) => spec);
  const names = new Set(planned.map(deploymentName));
  return [
    ...placement.flatMap(({ nextRuns }) => nextRuns).filter(({ deployment = "" }) => !names.has(deployment)),
    ...planned.filter((spec) => isScheduledJob(spec) && !isStopped(spec)).map((spec) => needsOfSpec(spec)),
  ];
}

function isRescheduled(subject: Subject): boolean {
  const { spec, view } = subject;
  if (!isPlanned(subject) || spec.job !== undefined) return false;
  const shapeOf = (one: DeploymentSpec): string => {
    const { resources, hostPorts, runtime, access, failover, cdiDevices } = needsOfSpec(one);
    return JSON.stringify([
      resources,
      hostPorts,
      runtime,
      access,
      failover,
      cdiDevices,
      placeText(one.place),
    ]);
  };
  if (view === undefined || shapeOf(view.spec) !== shapeOf(spec)) return true;
  return !isEverywhere(spec.place) && placedReplicas(subject).length !== plannedCount(subject);
}

function plannedCount({ spec, view }: Subject): number {
  return spec.scale !== undefined && spec.replicas > 0 ? view?.desired || spec.replicas : spec.replicas;
}

/** `nodeName` is undefined for a replica whose machine the scheduler has yet to choose. */
function plannedReplicas(
  subject: Subject,
  fleet: FleetFacts,
): readonly { readonly needs: ReplicaNeeds; readonly nodeName: string | undefined }[] {
  const { spec, view } = subject;
  if (isEverywhere(spec.place) && spec.replicas > 0) {
    const needs = needsOfSpec(spec);
    return suitableNodes(spec, fleet).map((node) => ({ needs, nodeName: node.name }));
  }
  const [owner] = ownersOf(subject, fleet);
  const homes = usesData(spec.template) || hasLocalData(spec) ? ((owner?.view ?? view)?.homes ?? []) : [];
  return Array.from({ length: plannedCount(subject) }, (_, replica) => ({
    needs: needsOfSpec(spec, replica),
    nodeName: homes.find((home) => owner !== undefined || home.replica === replica)?.nodeName,
  }));
}
