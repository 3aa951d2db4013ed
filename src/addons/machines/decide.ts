/** The pure decisions of the machines add-on: the next actions, given the stored state and the fleet. */
import { isFuture } from "../../model/future-time.ts";
import type { ProgramProblem } from "../../client/problem-reporter.ts";
import { fits, largestFirst, newBin, reserve } from "./bin-packing.ts";
import { formatDuration } from "../../format/duration.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { NodeView } from "../../model/views.ts";
import { isPinned, isUnneeded, pendingCount, poolBinOf, replicasToMove, versionKey } from "./capacity.ts";
import type { Machine, Settings, State } from "./state.ts";
import { backoffMs } from "../../model/backoff.ts";

const drainTimeoutMs = 600_000;
const backoffMsMax = 1_800_000;
/** How long a machine must pass over a replica to count as refusing it. The scheduler retries with a delay. */
const refusalMs = 300_000;
const deleteAgainMs = 60_000;
const deleteTimeoutMs = 600_000;
/** A phase that is this long past its timeout may come from a backup, so the machine may have got data since. */
const staleMs = 900_000;
/** How long a name is remembered, in case the machine appears late in the cloud. */
const keptMs = { deleted: 3_600_000, missing: 7 * 86_400_000 } as const;

export interface Observation {
  readonly nowMs: number;
  readonly nodes: readonly NodeView[];
  readonly deployments: readonly ListedDeployment[];
  /** The names that the hook's `list` printed. Undefined if the hook failed. */
  readonly listed: readonly string[] | undefined;
}

export type Action =
  | { readonly kind: "create" }
  | ({ readonly machine: Machine } & (
      | { readonly kind: "revoke" | "delete" | "drop" | "cancel-drain" | "drain" | "leave" }
      | { readonly kind: "update"; readonly to: Partial<Machine>; readonly failure?: string }
      | { readonly kind: "remove"; readonly refused: readonly string[] }
    ));

/** Since when each deployment has been pending, and each machine unneeded. A restart resets the timers. */
export type Timers = ReadonlyMap<string, number>;

export interface Decision {
  /** In order of priority. After one action succeeds, the others are outdated. */
  readonly actions: readonly Action[];
  readonly timers: Timers;
  readonly problems: readonly ProgramProblem[];
}

export function nodeOf({ name, node }: Machine, nodes: readonly NodeView[]): NodeView | undefined {
  return nodes.find((one) => (node === undefined ? one.name === name : one.id === node));
}

/** Returns the listed machines that have a name of this add-on but no record, as after the loss of the store. */
export function orphansOf({ name }: Settings, { machines }: State, listed: readonly string[] = []): string[] {
  return [...new Set(listed)]
    .filter((word) => /^(.+)-[\da-f]{8}$/.exec(word)?.[1] === name)
    .filter((word) => !machines.some((one) => one.name === word))
    .toSorted();
}

export function decide(settings: Settings, state: State, seen: Observation, before: Timers): Decision {
  const { nowMs, nodes, listed } = seen;
  const { machines, failure } = state;
  const deployments = seen.deployments.filter(isKnown);
  const actions = machines.flatMap((machine) => advance(settings, machine, seen) ?? []);
  const problems: ProgramProblem[] = [];
  const timers = new Map<string, number>();
  const hasLasted = (key: string, ms: number): boolean => {
    const sinceMs = before.get(key) ?? nowMs;
    timers.set(key, sinceMs);
    return nowMs - sinceMs >= ms;
  };

  const pool = machines
    .flatMap((one) => nodeOf(one, nodes) ?? [])
    .filter((node) => !isDown(node) && node.condition === undefined)
    .map((node) => poolBinOf(node, deployments));
  const fresh = newBin(settings.type, deployments);
  const pending = deployments.filter((view) => pendingCount(view) > 0);
  // If a created machine has capacity and does not take the replica, then neither would another one.
  const wanted = pending
    .filter((view) => !state.refused.includes(versionKey(view)) && fits(fresh, view.spec))
    .filter(({ spec }) => !pool.some((bin) => fits(bin, spec)));
  const joining = machines.filter(({ phase }) => phase === "creating" || phase === "joining");
  const planned = joining.map(() => newBin(settings.type, deployments));
  const unplaced = wanted
    .filter((view) => hasLasted(deploymentName(view), settings.upAfterMs))
    .flatMap((view) => Array.from({ length: pendingCount(view) }, () => view.spec))
    .toSorted(largestFirst)
    .some((spec) => !reserve(planned, spec));
  const going = machines.find(
    (one) => ["draining", "leaving"].includes(one.phase) && nodeOf(one, nodes)?.status === "alive",
  );
  const orphans = orphansOf(settings, state, listed);
  const count =
    orphans.length +
    machines.filter(({ name, phase }) => !(phase in keptMs) || listed?.includes(name)).length;
  // After a failure, try one machine at a time.
  const failedMs = isFuture(failure?.atMs, nowMs) ? -Infinity : (failure?.atMs ?? 0);
  const isBackingOff =
    failure !== undefined &&
    (joining.length > 0 || nowMs < failedMs + backoffMs(settings.upAfterMs, backoffMsMax, failure.count));
  if (unplaced && going?.phase === "draining") actions.unshift({ kind: "cancel-drain", machine: going });
  else if (unplaced && count >= settings.max)
    problems.push({
      id: "max",
      message: `replicas need another machine, but max is ${settings.max}`,
      next: "raise max, or scale down",
    });
  else if (unplaced && listed !== undefined && !isBackingOff) actions.push({ kind: "create" });
  if (failure !== undefined && wanted.length > 0)
    problems.unshift({ id: "failure", message: failure.message });
  if (orphans.length > 0)
    problems.push({
      id: "orphans",
      message: `machines count towards max but are never deleted, because the store has no record of ${orphans.join(", ")}`,
      next: "drain them and delete them in the cloud; if they belong to another fleet, omit them from the hook's list",
    });
  for (const { name } of machines.filter(({ phase }) => phase === "deleting" || phase === "deleted"))
    if (listed?.includes(name) === true && hasLasted(`delete ${name}`, deleteTimeoutMs))
      problems.push({
        id: `exists-${name}`,
        message: `${name} still exists, although the hook was told to delete it`,
        next: "fix the hook's delete, or delete the machine in the cloud",
      });

  const isSettled = wanted.length + joining.length === 0 && deployments.length === seen.deployments.length;
  for (const machine of machines
    .filter(({ phase }) => phase === "running" || phase === "draining")
    .toReversed()) {
    const node = nodeOf(machine, nodes);
    if (isDown(node))
      problems.push({
        id: `down-${machine.name}`,
        message: `${machine.name} is down, and counts towards max`,
        next: "start the machine, or delete it in the cloud",
      });
    if (node === undefined || !isUnneeded(node, nodes, deployments)) continue;
    const expected = pending
      .filter(({ spec }) => fits(poolBinOf(node, deployments), spec))
      .filter((view) => !hasLasted(`${machine.name} ${versionKey(view)}`, refusalMs));
    if (expected.length > 0) continue;
    if (
      !hasLasted(machine.name, settings.downAfterMs) ||
      !isSettled ||
      going !== undefined ||
      listed === undefined
    )
      continue;
    const refused = pending
      .filter(
        (view) => state.refused.includes(versionKey(view)) || fits(poolBinOf(node, deployments), view.spec),
      )
      .map(versionKey);
    actions.push({ kind: "remove", machine, refused });
  }
  for (const name of pending.filter((view) => state.refused.includes(versionKey(view))).map(deploymentName))
    problems.push({
      id: name,
      message: `a created machine did not accept ${name}, so no other is created for it`,
      next: "check the machines' flags, and change the deployment or scale it down",
    });
  return { actions, timers, problems };
}

const isDown = (node: NodeView | undefined): boolean =>
  node?.status !== "alive" && node?.status !== "suspect";

/** Returns the next step in one machine's life cycle, if any is due. */
function advance(settings: Settings, machine: Machine, seen: Observation): Action | undefined {
  const { name, phase } = machine;
  const node = nodeOf(machine, seen.nodes);
  // A phase with a future start may be of any age.
  const ageMs = isFuture(machine.sinceMs, seen.nowMs) ? Infinity : seen.nowMs - machine.sinceMs;
  const isListed = seen.listed?.includes(name);
  const enter = (next: Machine["phase"]) => ({ kind: "update", machine, to: { phase: next } }) as const;
  // A machine that joins at the last moment may already have replicas, so it is kept.
  if (machine.node === undefined && node !== undefined && phase !== "deleted")
    return { kind: "update", machine, to: { phase: "running", node: node.id } };
  if (phase === "creating" || phase === "joining") {
    if (ageMs >= settings.joinTimeoutMs + staleMs) return enter("running");
    const failure = `${name} did not join within ${formatDuration(settings.joinTimeoutMs)}; check the cloud-init log of the next machine`;
    if (ageMs >= settings.joinTimeoutMs) return { ...enter("deleting"), failure };
    // Only a restart leaves `creating` behind. `create` is never repeated, because it need not be idempotent.
    return phase === "joining" || isListed === undefined
      ? undefined
      : enter(isListed ? "joining" : "deleting");
  }
  if (machine.invite !== undefined) return { kind: "revoke", machine };
  if (phase === "deleting") return isDown(node) ? { kind: "delete", machine } : enter("draining");
  if (phase === "deleted" || phase === "missing") {
    if (phase === "missing" && (isListed === true || !isDown(node))) return enter("running");
    if (isListed === true && ageMs >= deleteAgainMs) return enter("deleting");
    return isListed === false && ageMs >= keptMs[phase] ? { kind: "drop", machine } : undefined;
  }
  if (node === undefined || isDown(node)) {
    if (phase === "leaving")
      return enter(node?.status === "left" || ageMs < drainTimeoutMs + staleMs ? "deleting" : "draining");
    // The disk of a dead machine cannot be checked for data, so the add-on never deletes such a machine.
    return isListed === false ? enter("missing") : undefined;
  }
  if (phase === "running" || node.status !== "alive" || node.condition === "leaving") return undefined;
  if (node.condition === "cordoned") return enter("running");
  const deployments = seen.deployments.filter(isKnown);
  if (ageMs >= drainTimeoutMs || isPinned(node, seen.nodes, deployments))
    return { kind: "cancel-drain", machine };
  if (node.condition !== "draining") return { kind: "drain", machine };
  // This condition also waits for the add-on's own replica, whose successor continues from the store.
  const isEmpty =
    deployments.length === seen.deployments.length && replicasToMove(node, deployments).length === 0;
  return isEmpty ? { kind: "leave", machine } : undefined;
}
