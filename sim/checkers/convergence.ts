/** Convergence checks of the simulator: conditions that must become true after the injected faults end. */
import type { CohortMember } from "../../src/node/cohorts/cohort-member.ts";
import { causeText } from "../../src/model/causes/cause.ts";
import { endpointsOf } from "../../src/core/cohort/endpoints.ts";
import { isWaiting } from "../../src/core/cohort/dependencies.ts";
import { isReached } from "../../src/model/deployment/start-order.ts";
import { isWantedSlot } from "../../src/core/cohort/slots.ts";
import { freeOf, type PromiseTableSummary } from "../../src/core/placement/promise-table.ts";
import { isSpent } from "../../src/core/cohort/run-once.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../../src/core/cohort/state.ts";
import type { World } from "../world/world.ts";
import { missingVoters } from "./voters.ts";
import type { WriteLedger } from "./writes.ts";
import type { LabelsAndTaints } from "../../src/model/fleet/labels-and-taints.ts";
import { rankOf } from "../../src/model/scheduling/constraints.ts";
import type { Resources } from "../../src/model/deployment/spec.ts";
import { canOverlap, needsOf } from "../../src/model/deployment/template.ts";
import type { Place } from "../../src/model/scheduling/place.ts";
import { isExempt } from "./exemptions.ts";

/** Returns how the fleet differs from its users' declarations, or undefined if it matches. */
export function difference(world: World, ledger: WriteLedger, names: readonly string[]): string | undefined {
  for (const name of names) {
    const lineages = ledger.lineages(name);
    if (lineages.size > 1) return `${name} has ${lineages.size} cohorts: ${[...lineages].join(", ")}`;
  }
  const wanted = new Map<string, { readonly name: string; readonly record: PromiseRecord }>();
  for (const name of names) {
    const state = ledger.activeCohort(name);
    if (state === undefined) {
      const member = memberWithoutLeader(world, name);
      if (member !== undefined) return `${name} has no leader, but ${member} considers its cohort active`;
      continue;
    }
    const slots = isWaiting(state) ? orderDifference(ledger, state) : slotsDifference(world, state);
    const wrong = slots ?? membersDifference(world, state);
    if (wrong !== undefined) return wrong;
    for (const record of state.promises.values())
      if (isOccupying(record) && !isLeftAlone(world, state, record)) wanted.set(record.id, { name, record });
  }
  return containersDifference(world, wanted) ?? missingVoters(world);
}

export function memberWithoutLeader(world: World, name: string): string | undefined {
  const hasActive = (node: World["nodes"][number]): boolean =>
    node.agent?.cohorts().some(({ state }) => state?.spec.name === name && state.status === "active") ??
    false;
  return world.live.find(hasActive)?.name;
}

/**
 * Checks a deployment that still waits for the dependencies in its `after` list. It must have no promises,
 * and none of those dependencies may already be in the awaited state.
 */
function orderDifference(ledger: WriteLedger, { spec, awaits, promises }: CohortState): string | undefined {
  if (promises.size > 0) return `${spec.name} has promises but still waits for ${Object.keys(awaits).join()}`;
  for (const [other, condition] of Object.entries(awaits)) {
    const state = ledger.activeCohort(other.slice(other.indexOf("/") + 1));
    const endpoints = state === undefined ? undefined : endpointsOf(state);
    const status = endpoints?.replicas.length === 0 ? (endpoints.progress ?? "idle") : "ready";
    if (endpoints !== undefined && isReached(condition, status))
      return `${spec.name} waits for ${other}, which is ${status}`;
  }
  return undefined;
}

function slotsDifference(world: World, state: CohortState): string | undefined {
  const { name, replicas } = state.spec;
  const served = new Set<number>();
  // A rolling update stops if the new version fails permanently.
  const isStopped = [...state.promises.values()].some(
    (promise) => promise.templateHash === state.templateHash && hasFailed(promise),
  );
  for (const promise of state.promises.values()) {
    if (!isOccupying(promise)) continue;
    const at = `${name}/${promise.replica} (${promise.id})`;
    if (!isWantedSlot(state, promise.replica)) return `${at} is surplus`;
    if (promise.stage !== "promised") return `${at} is ${promise.stage}`;
    if (isLeftAlone(world, state, promise)) {
      served.add(promise.replica);
      continue;
    }
    const isOutdated = promise.templateHash !== state.templateHash;
    // An old replica is kept while its replacement cannot be scheduled.
    const isKept = isOutdated && state.unplaced.key !== "";
    const isDown = promise.phase !== "running" && promise.phase !== "completed";
    if (
      isDown &&
      !isExempt("old replica kept without capacity", isKept && findNodeFor(world, state) === undefined)
    )
      return `${at} is ${promise.phase}`;
    const labelsAndTaints = world.live.find(({ id }) => id === promise.node)?.agent?.promiseTableSummary()
      .attributes.labelsAndTaints;
    const isLeft = canOverlap(state.spec.template) && promise.phase === "running";
    if (
      isLeft &&
      isExcludedByLabels(labelsAndTaints, state.spec.place) &&
      findNodeFor(world, state) !== undefined
    )
      return `${at} is on a node that its placement rules exclude`;
    if (isOutdated && !isKept && !isStopped) return `${at} is outdated`;
    served.add(promise.replica);
  }
  const missing = replicas - served.size;
  // A stopped update keeps the old replica beside its failed replacement.
  if (missing === 0 || (isStopped && missing === -state.replacements.size)) return undefined;
  // A replica with data waits for the node that has the data.
  const dataNodes = Array.from({ length: replicas }, (_, slot) => slot)
    .filter((slot) => !served.has(slot))
    .map((slot) => state.homes.get(slot));
  const live = world.live.filter(({ id }) => missing < 0 || dataNodes.some((node) => (node ?? id) === id));
  const place = findNodeFor({ live }, state);
  return place === undefined
    ? undefined
    : `${name} runs ${served.size} of ${replicas} replicas, although ${place} has capacity`;
}

/**
 * Returns whether a run-once replica may already have run on a node that is gone, and so must not be
 * replaced.
 */
export function isLeftAlone(world: World, state: CohortState, promise: PromiseRecord): boolean {
  return isSpent(state, promise) && world.live.every(({ id }) => id !== promise.node);
}

/** A container that a power loss ended has no exit code, and counts as failed. */
function hasFailed({ stage, phase, containers }: PromiseRecord): boolean {
  return stage === "promised" && phase === "completed" && containers.some(({ exitCode }) => exitCode !== 0);
}

/** Checks that every live member of the cohort has stored and applied the whole committed log. */
function membersDifference(world: World, { group, spec, index }: CohortState): string | undefined {
  for (const node of world.live) {
    const leader = node.agent?.cohorts().find(({ id, isLeader }) => id === group && isLeader);
    if (leader === undefined) continue;
    const { voters, learners, match, commitIndex } = leader.status();
    for (const { id, name, agent } of world.live) {
      if (!voters.includes(id) && !learners.includes(id)) continue;
      if ((match.get(id) ?? 0) < commitIndex)
        return `${spec.name}: ${name} has the log up to ${match.get(id) ?? 0} of ${commitIndex}`;
      const applied = agent?.cohorts().find((member) => member.id === group)?.state?.index ?? 0;
      if (applied < index) return `${spec.name}: ${name} has applied the log up to ${applied} of ${index}`;
    }
  }
  return undefined;
}

/** Returns whether a node's labels or taints exclude the placement. Storms use only the `disk` label. */
function isExcludedByLabels(labelsAndTaints: LabelsAndTaints | undefined, place: Place | undefined): boolean {
  return (
    labelsAndTaints?.taints.some((taint) => place?.tolerate?.includes(taint) !== true) === true ||
    (labelsAndTaints?.labels["disk"] === "hdd" && place?.on?.includes("disk!=hdd") === true)
  );
}

/** Returns whether a node is excluded by its labels and taints, or by the replicas that it already runs. */
function isExcluded(
  { attributes, lines }: PromiseTableSummary,
  { spec: { namespace, name, place }, deployment }: CohortState,
): boolean {
  const apart = place?.on?.filter((one) => one.startsWith("runs!=")).map((one) => one.slice(6)) ?? [];
  const own = lines.filter((line) => line.deployment === deployment).length;
  return (
    isExcludedByLabels(attributes.labelsAndTaints, place) ||
    own >= (place?.everywhere === true ? 1 : (place?.perNode ?? Infinity)) ||
    lines.some((line) => apart.includes(line.holder)) ||
    lines.some((line) => line.place?.on?.includes(`runs!=${namespace}/${name}`) === true)
  );
}

/** Returns a node's free capacity, plus that of lower-priority replicas that could be preempted. */
function availableCapacity(promiseTable: PromiseTableSummary, place: Place | undefined): Resources {
  const capacity = { ...freeOf(promiseTable) };
  for (const line of promiseTable.lines) {
    if (line.isBound === true || rankOf(line.place) >= rankOf(place)) continue;
    capacity.cpuMillis += line.resources.cpuMillis;
    capacity.memoryBytes += line.resources.memoryBytes;
    if (capacity.diskBytes !== undefined) capacity.diskBytes += line.resources.diskBytes ?? 0;
  }
  return capacity;
}

/** Returns a node that could run one more replica. */
function findNodeFor(world: Pick<World, "live">, state: CohortState): string | undefined {
  const { resources, ports } = needsOf(state.spec.template);
  for (const node of world.live) {
    const promiseTable = node.agent?.promiseTableSummary();
    if (promiseTable === undefined || isExcluded(promiseTable, state)) continue;
    if (state.spec.place?.on?.some((one) => one.startsWith("node=") && one !== `node=${node.name}`) === true)
      continue;
    const capacity = availableCapacity(promiseTable, state.spec.place);
    const isTaken = ports.some(
      ({ published, protocol }) =>
        published !== undefined &&
        promiseTable.lines.some(
          (line) =>
            (!promiseTable.sharesPorts || line.deployment !== state.deployment) &&
            line.ports.some((own) => own.published === published && own.protocol === protocol),
        ),
    );
    if (
      !isTaken &&
      capacity.cpuMillis >= resources.cpuMillis &&
      capacity.memoryBytes >= resources.memoryBytes &&
      (capacity.diskBytes ?? Infinity) >= (resources.diskBytes ?? 0)
    )
      return node.name;
  }
  return undefined;
}

/**
 * Checks that the running containers match the promises in the log, in both directions and on the right
 * nodes.
 */
function containersDifference(
  world: World,
  wanted: ReadonlyMap<string, { readonly name: string; readonly record: PromiseRecord }>,
): string | undefined {
  const counts = new Map<string, number>();
  for (const { promise, container, node, deployment, replica } of world.running()) {
    const known = wanted.get(promise)?.record;
    if (known === undefined || known.node !== node.id)
      return `${deployment}/${replica} (${promise}) runs on ${node.name} but is in no log`;
    const key = `${promise} ${container}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
    if (counts.get(key) !== 1) return `${container} of ${promise} runs ${counts.get(key)} times`;
  }
  for (const [promise, { name, record }] of wanted) {
    const at = `${name}/${record.replica} (${promise})`;
    if (record.phase === "running" && !record.ready) return `${at} is not ready: ${record.message}`;
    // `sleep.ts` checks the containers of sleeping replicas.
    if (record.sleep === "asleep") continue;
    for (const { name: container, phase } of record.containers)
      if (phase === "running" && !counts.has(`${promise} ${container}`))
        return `${container} of ${at} is reported as running but is not`;
  }
  return undefined;
}

/**
 * Returns a text snapshot of all log positions, containers and promise tables. Two equal snapshots mean that
 * the fleet was idle between them.
 */
export function activity(world: World): string {
  const labelsAndTaints: string[] = [];
  for (const node of world.live) {
    // Skip deleted cohorts. A node keeps a deleted cohort until all cohort members know of the deletion, and
    // dropping the cohort later does not count as activity.
    for (const member of node.agent?.cohorts() ?? [])
      if (member.state?.status === "active")
        labelsAndTaints.push(`${node.name} ${member.id} ${member.state.index}`);
    for (const { spec, status } of node.machine.all())
      labelsAndTaints.push(`${node.name} ${spec.id} ${status.phase}`);
    for (const { promise } of node.agent?.promiseTableSummary().lines ?? [])
      labelsAndTaints.push(`${node.name} ${promise}`);
  }
  return labelsAndTaints.sort().join("\n");
}

/**
 * Returns `activity` once all live members have applied their leader's log, or after `limitMs`. A follower
 * applies an entry later than its leader, and that delay is not new activity.
 */
export async function replicatedActivity(world: World, limitMs: number): Promise<string> {
  const isReplicated = ({ isLeader, state }: CohortMember): boolean =>
    !isLeader || state?.status !== "active" || membersDifference(world, state) === undefined;
  await world.until(
    () => world.live.flatMap(({ agent }) => agent?.cohorts() ?? []).every(isReplicated),
    limitMs,
  );
  return activity(world);
}

/**
 * Returns whether the fleet may still rebalance. Replicas may move if the load, or one deployment's replicas,
 * are uneven across nodes. Leadership may move if a node is nearly full.
 */
export function isUneven(world: World): boolean {
  const isFull = ({ agent }: World["nodes"][number]): boolean => {
    const promiseTable = agent?.promiseTableSummary();
    if (promiseTable === undefined) return false;
    const { cpuMillis, memoryBytes } = freeOf(promiseTable);
    return (
      cpuMillis < promiseTable.capacity.cpuMillis / 10 || memoryBytes < promiseTable.capacity.memoryBytes / 10
    );
  };
  if (world.live.some(isFull)) return true;
  const held = world.live.map(
    ({ agent }) => agent?.promiseTableSummary().lines.map((line) => line.deployment) ?? [],
  );
  const differ = (counts: readonly number[], by: number): boolean =>
    Math.max(...counts) - Math.min(...counts) >= by;
  const isOf = (deployment: string): readonly number[] =>
    held.map((all) => all.filter((one) => one === deployment).length);
  return (
    differ(
      held.map(({ length }) => length),
      3,
    ) || [...new Set(held.flat())].some((deployment) => differ(isOf(deployment), 2))
  );
}

/** Returns the difference between two results of `activity`. */
export function changes(before: string, after: string): string {
  const old = new Set(before.split("\n"));
  const now = new Set(after.split("\n"));
  const gone = [...old].filter((line) => !now.has(line)).map((line) => `- ${line}`);
  const come = [...now].filter((line) => !old.has(line)).map((line) => `+ ${line}`);
  return [...gone, ...come].slice(0, 20).join("\n");
}

/** Returns whether a replica is unscheduled, and a node still refuses it because the node's runtime failed. */
export function isRefusedAfterFailure(world: World): boolean {
  const refusal = causeText("cannot-run", { error: "" });
  return world.live
    .flatMap(({ agent }) => agent?.cohorts() ?? [])
    .some(({ state }) => state?.status === "active" && state.unplaced.reasons.join().includes(refusal));
}
