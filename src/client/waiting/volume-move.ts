/** The client side of a volume move: starts the move, tracks it, and waits until the replicas run again. */
import { joined } from "../../format/counting.ts";
import { errorMessage } from "../../model/error-message.ts";
import { isOver, type MoveRequest, type MoveView } from "../../model/storage/volume-move.ts";
import { hasCode } from "../../model/problems/problem.ts";
import { allKnown, isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { readAll } from "../queries/known-views.ts";
import { CommandFailure, Interrupted } from "../failures.ts";
import type { MusterClient } from "../muster-client.ts";
import { poll, type WaitOptions } from "./wait.ts";
import { isGuest } from "../../model/storage/guest.ts";
import { volumeOf } from "../../model/storage/held-volumes.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { firstAllowance } from "./allowance.ts";
import { PollHistory } from "./poll-history.ts";
import { isWorking } from "./working.ts";

export interface Moved extends MoveView {
  /**
   * Downtime as this client observed it, from the stop until the replicas were ready again. Absent if no
   * replica was running.
   */
  readonly outageMs?: number;
}

export interface MoveWatch extends WaitOptions {
  /** Cancels the move, unless it is already committed. */
  readonly signal: AbortSignal;
  /** Timeout for the replicas to become ready, and for an unresponsive source node to respond again. */
  readonly timeoutMs: number;
  readonly onView: (view: MoveView) => Promise<void>;
  readonly onState: (state: string) => void;
}

const pollIntervalMs = 100;
const beforeStop: readonly string[] = ["preparing", "copying", "waiting"];

/** The move was aborted, and the replicas run on their original node. */
export class MoveAborted extends CommandFailure {}

/**
 * Moves volume data to another node, and waits for the replicas. Rejects with MoveAborted if the data was not
 * moved.
 */
export async function moveData(client: MusterClient, request: MoveRequest, watch: MoveWatch): Promise<Moved> {
  const begun = await client.beginMove(request);
  try {
    await watch.onView(begun);
    const ready = await readyReplicas(client, begun);
    const { view, stoppedAt } = await followed(client, begun, watch);
    if (view.stage === "given-up")
      throw new MoveAborted({
        code: "failed",
        message: `the data of ${joined(view.volumes.map((volume) => `${view.namespace}/${volume}`))} stays on ${view.fromName}: ${view.reason}`,
        next: `the replicas that use the data keep running on ${view.fromName}; fix the cause and run the command again`,
      });
    if (ready.length === 0) return view;
    const readyAt = await untilReady(client, view, ready, watch);
    if (view.deployments.length === 0) return view;
    return { ...view, outageMs: Math.round(readyAt - stoppedAt) };
  } catch (error) {
    if (error instanceof Interrupted) throw await cancelled(client, begun);
    throw error;
  }
}

async function followed(
  client: MusterClient,
  begun: MoveView,
  { signal, timeoutMs, onView, onState }: MoveWatch,
): Promise<{ readonly view: MoveView; readonly stoppedAt: number }> {
  const { id, from, fromName } = begun;
  let [view, stoppedAt, receivedAt] = [begun, performance.now(), performance.now()];
  while (!isOver(view)) {
    await Bun.sleep(pollIntervalMs);
    if (signal.aborted) throw new Interrupted("interrupted during a move");
    const { moves, unreachable } = await client.moves(from).catch(ignoringAgents);
    const found = moves.find((one) => one.id === id);
    if (found !== undefined) {
      [view, receivedAt] = [found, performance.now()];
      if (beforeStop.includes(view.stage)) stoppedAt = receivedAt;
      await onView(view);
    } else if (unreachable.length === 0) view = await endOf(client, view);
    else if (performance.now() < receivedAt + timeoutMs)
      onState(`${fromName}, which has the data, does not respond`);
    else
      throw new CommandFailure({
        code: "timeout",
        message: `the node ${fromName}, which has the volume's data, does not respond`,
        next: `the move may still finish when ${fromName} is back; muster volume ls then shows where the data is`,
        isOutcomeUnknown: true,
      });
  }
  return { view, stoppedAt };
}

/**
 * Treats most errors as an unreachable source node, because the queried agent may restart during the move,
 * and may itself be on the source node.
 */
function ignoringAgents(error: unknown): { moves: readonly MoveView[]; unreachable: readonly string[] } {
  if (error instanceof Interrupted || hasCode(error, "forbidden")) throw error;
  return { moves: [], unreachable: ["the agent"] };
}

/**
 * Infers a move's result from the volume lists. Needed when the agent of the source node has restarted and no
 * longer knows the move.
 */
async function endOf(client: MusterClient, view: MoveView): Promise<MoveView> {
  const { nodes } = await client.allVolumes();
  // A source node that did not list its volumes may still have the data, so the result is not known yet.
  if (!nodes.some(({ node }) => node === view.from)) return view;
  const has = (node: string): boolean =>
    nodes
      .flatMap((one) => (one.node === node ? one.volumes : []))
      .filter((one) => one.namespace === view.namespace)
      .some(({ name, volume }) => view.volumes.includes(name === undefined ? volume : `${name}/${volume}`));
  return has(view.to) || !has(view.from)
    ? { ...view, stage: "moved" }
    : { ...view, stage: "given-up", reason: "its agent restarted" };
}

async function cancelled(client: MusterClient, move: MoveView): Promise<CommandFailure> {
  try {
    await client.cancelMove(move);
    return new CommandFailure({
      code: "interrupted",
      message: `the volume move was cancelled: the data stays on ${move.fromName}`,
    });
  } catch (error) {
    return new CommandFailure({
      code: "interrupted",
      message: `stopped waiting, but the volume move to ${move.toName} continues: ${errorMessage(error)}`,
      next: "muster volume ls shows where the data is",
    });
  }
}

interface Replica {
  readonly name: string;
  readonly replica: number;
}

async function movedDeployments(
  client: MusterClient,
  { namespace, deployments, volumes }: MoveView,
): Promise<readonly ListedDeployment[]> {
  return readAll(async () =>
    (await client.deployments(namespace)).filter(
      (view) => deployments.some(({ name }) => name === view.name) || volumes.includes(volumeOf(view) ?? ""),
    ),
  );
}

/**
 * Returns the ready, long-running replicas. A replica that was failing before the move is not awaited
 * afterwards.
 */
async function readyReplicas(client: MusterClient, move: MoveView): Promise<readonly Replica[]> {
  return (await movedDeployments(client, move)).filter(isKnown).flatMap(({ name, replicas, spec }) => {
    const moving =
      heldVolumeOf(spec) !== undefined
        ? [0]
        : (move.deployments.find((one) => one.name === name)?.replicas ?? []);
    // A swap of roles may have stopped the replica already, so its readiness before the move is unknown.
    if (spec.template.copies !== undefined)
      return moving.filter((replica) => replica < spec.replicas).map((replica) => ({ name, replica }));
    // For the same reason, a move lists only those replicas of a guest that were ready.
    const serving = isGuest(spec.template)
      ? moving
      : moving.filter((replica) => replicas.some((one) => one.replica === replica && one.ready));
    return spec.template.restart === "always" && workloadOf(spec).kind !== "job"
      ? serving.map((replica) => ({ name, replica }))
      : [];
  });
}

/** Resolves with the time at which the last of the replicas became ready. */
async function untilReady(
  client: MusterClient,
  move: MoveView,
  awaited: readonly Replica[],
  watch: MoveWatch,
): Promise<number> {
  const aim = {
    name: `the data has moved to ${move.toName}, but ${[...new Set(awaited.map(({ name }) => name))].join(", ")}`,
    lacks: "does not run there yet",
    next: `muster ps -n ${move.namespace} says why`,
  };
  const polls = new PollHistory();
  return poll(aim, { ...watch, onState: undefined }, async () => {
    const views = allKnown(
      await movedDeployments(client, move),
      "Muster cannot determine whether it is running",
    );
    for (const view of views) polls.observe(view);
    const runningThere = (view: DeploymentView): readonly ReplicaView[] =>
      view.replicas
        .filter(isWorking)
        .filter(
          ({ node, replica }) =>
            node === move.to && awaited.some((one) => one.name === view.name && one.replica === replica),
        );
    const missing = views.filter(
      (view) =>
        runningThere(view).length < awaited.filter(({ name }) => name === view.name).length &&
        // The deployment may have been scaled down in the meantime.
        view.replicas.filter(isWorking).filter(({ node }) => node !== move.from).length < view.desired,
    );
    const uptimes = views
      .flatMap(runningThere)
      .map((one) => polls.elapsedMs(one, "readyMs"))
      .filter(Number.isFinite);
    const readyAt = performance.now() - (uptimes.length === 0 ? 0 : Math.min(...uptimes));
    const state = `${missing.map(({ name }) => name).join(", ")} starting on ${move.toName}`;
    const allowance = firstAllowance(missing, polls);
    watch.onState(allowance?.text ?? state);
    return { done: missing.length === 0 ? readyAt : undefined, state, allowance, againMs: 50 };
  });
}
