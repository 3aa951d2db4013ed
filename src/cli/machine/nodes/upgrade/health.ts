/** Measures a fleet's health, and compares it with the health before an upgrade. */
import type { FleetViews } from "../../../../client/queries/drain-preview.ts";
import { formatNodeStatus } from "../../../../format/node-status.ts";
import { isKnown } from "../../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../../model/deployment/spec.ts";
import { workloadOf } from "../../../../model/deployment/workload.ts";
import { storeName } from "../../../../model/storage/store.ts";
import type { DeploymentView, NodeView } from "../../../../model/views.ts";
import { isReadyOrDone } from "../../../../model/cohort/promise.ts";
import { isWorking } from "../../../../client/waiting/working.ts";

/** A count that should reach `wanted`, such as a deployment's ready replicas. */
interface Measure {
  readonly key: string;
  readonly count: number;
  readonly wanted: number;
  /** Describes the measure while its count is too low. */
  readonly problem: string;
}

/** The count of each measure before the upgrade. */
export type Baseline = Readonly<Record<string, number>>;

/** Keeps the lowest count of each measure, so that a replica in a crash loop counts as broken. */
export function baselineOf(samples: readonly FleetViews[]): Baseline {
  const baseline: Record<string, number> = {};
  for (const { key, count } of samples.flatMap(measuresOf))
    baseline[key] = Math.min(count, baseline[key] ?? count);
  return baseline;
}

/** Returns the fleet's problems. With a baseline, omits older problems and those of newer deployments. */
export function problemsOf(fleet: FleetViews, baseline?: Baseline): readonly string[] {
  return measuresOf(fleet)
    .filter(
      ({ key, count, wanted }) => count < wanted && (baseline === undefined || count < (baseline[key] ?? 0)),
    )
    .map(({ problem }) => problem);
}

/** Returns the fleet without the replicas that are not ready, or are still on trial. */
export function withWorkingReplicas(fleet: FleetViews): FleetViews {
  const deployments = fleet.deployments.map((view) =>
    isKnown(view) ? { ...view, replicas: view.replicas.filter(isWorking) } : view,
  );
  return { ...fleet, deployments };
}

/** Returns the cohorts that have already lost a voter, and would lose their quorum without the node. */
export function quorumsAtRisk(fleet: FleetViews, node: string): readonly string[] {
  return cohortsOf(fleet)
    .filter(
      ({ voters, up }) =>
        up.length < voters && up.length === Math.floor(voters / 2) + 1 && up.some(({ id }) => id === node),
    )
    .map(({ name }) => name);
}

export function isUp({ status, condition, isShuttingDown }: NodeView): boolean {
  return (
    status === "alive" &&
    isShuttingDown !== true &&
    (condition === undefined || condition === "cordoned" || condition === "draining")
  );
}

function measuresOf(fleet: FleetViews): readonly Measure[] {
  const members = fleet.nodes.filter(({ status }) => status !== "left");
  const votersMin = members.filter(isUp).length < 3 ? 1 : 3;
  return [
    ...members.map((node) => ({
      key: `node ${node.id}`,
      count: Number(isUp(node)),
      wanted: 1,
      problem: `${node.name} is ${formatNodeStatus(node)}`,
    })),
    ...cohortsOf(fleet).flatMap(({ name, hasLeader, voters, up }) => {
      const wanted = Math.max(voters, votersMin);
      return [
        { key: `leader ${name}`, count: Number(hasLeader), wanted: 1, problem: `${name} has no leader` },
        {
          key: `voters ${name}`,
          count: up.length,
          wanted,
          problem: `${name} has ${up.length} of ${wanted} voters`,
        },
      ];
    }),
    ...fleet.deployments.filter(isKnown).flatMap(serviceMeasures),
  ];
}

function cohortsOf({ nodes, deployments, stores }: FleetViews) {
  const running = nodes.filter(isUp);
  return [
    ...deployments
      .filter(({ status }) => status === "active")
      .map((view) => ({
        name: deploymentName(view),
        hasLeader: view.freshness.source === "steward",
        voters: view.voters?.length ?? 0,
        up: running.filter(({ id }) => view.voters?.includes(id)),
      })),
    ...stores.map((store) => ({
      name: `the store ${storeName(store)}`,
      hasLeader: store.freshness?.source === "steward",
      voters: store.voters.length,
      up: running.filter(({ name }) => store.voters.includes(name)),
    })),
  ];
}

function serviceMeasures(view: DeploymentView): readonly Measure[] {
  const { id, spec, templateHash, desired, replicas, copies = [] } = view;
  if (workloadOf(spec).kind !== "service" || spec.template.restart === "never") return [];
  const name = deploymentName(view);
  const running = replicas.filter(isReadyOrDone).length;
  return [
    {
      // A version that a user deploys during the upgrade gets a new key, so its failure does not count.
      key: `replicas ${id} ${templateHash}`,
      count: running,
      wanted: desired,
      problem: `${name} has ${running} of ${desired} replicas ready`,
    },
    ...copies
      .filter(({ replica }) => replica < desired)
      .map((slot) => {
        const count = slot.copies.filter(({ state, isNodeUp }) => state === "current" && isNodeUp).length;
        const problem = `${name}/${slot.replica} has ${count} of 2 current copies`;
        return { key: `copies ${id} ${slot.replica}`, count, wanted: 2, problem };
      }),
  ];
}
