/**
 * The source node's side of a volume move: copies the volumes to the target node, stops the replicas, hands
 * the data over, or rolls the move back.
 */
import { causeText } from "../../model/causes/cause.ts";
import type { DepartureStep } from "../../core/moving/move-records.ts";
import type { StepResult } from "../../core/moving/protocol.ts";
import { defined } from "../../model/assert.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { Move, MoveRequest } from "../../model/storage/volume-move.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import type { Confinement } from "../../model/permissions/confinement.ts";
import { pause } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { VolumeCopier } from "../../ports/volume-copier.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { nodeNameOf } from "../cohorts/views/deployment-views.ts";
import type { Transfer, VolumeTransfers } from "../containers/volume-transfers.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";
import { mounts, unfinished } from "./fence.ts";
import { planMove, reasonToWait, type Plan, type PlanningPorts } from "./planning.ts";
import { offerTimeoutMs, pullImages, offersOf, type TargetPorts } from "./targets.ts";
import { notifyCohorts, type NotifyCohortsPorts } from "./notify-cohorts.ts";
import { reserveStop } from "../cohorts/reserve-stop.ts";

export interface DeparturesPorts extends PlanningPorts, TargetPorts, NotifyCohortsPorts {
  readonly copier: VolumeCopier;
  readonly transfers: VolumeTransfers;
  readonly dataPlaces: Pick<DataLocations, "of" | "unregister">;
  readonly logger: Logger;
}

/**
 * In-memory state of a move, known only to the agent process that started the move. A restarted agent does
 * not need this state.
 */
export interface MoveContext {
  readonly request: MoveRequest & Confinement;
  readonly plan: Plan;
  readonly bytes: number | undefined;
  hasBegun?: true;
  isAnnounced?: true;
  transfer?: Transfer;
}

const done: StepResult = { kind: "done" };
const pollIntervalMs = 20;
/** Extra time on top of the containers' stop timeouts. */
const stopGraceMs = 30_000;
/**
 * Time for the cohorts to learn of the move and release the replicas themselves, so that their event
 * histories name the move as the cause. After this time, this node gives the remaining promises back to their
 * leaders.
 */
const releaseWaitMs = 3_000;
const notifyAttemptsMax = 5;

export class Departures {
  /** Keyed by move ID. */
  readonly contexts = new Map<string, MoveContext>();
  readonly #ports: DeparturesPorts;

  constructor(ports: DeparturesPorts) {
    this.#ports = ports;
  }

  close(): void {
    for (const { transfer } of this.contexts.values()) transfer?.close();
  }

  async perform(
    step: DepartureStep,
    move: Move,
    reason: string | undefined,
    signal: AbortSignal,
  ): Promise<StepResult> {
    switch (step) {
      case "prepare":
        return (await this.#unfit(move, this.#contextOf(move).plan, signal)) ?? done;
      case "announce":
        this.#contextOf(move).isAnnounced = true;
        await notifyCohorts(this.#ports, move, "moving");
        return done;
      case "pass":
      case "last-pass":
        return this.#pass(move, step === "last-pass", signal);
      case "check":
        return this.#check(move, signal);
      case "stop":
        return this.#stop(move, signal);
      case "decide":
        return this.#decide(move);
      case "set-aside":
        return this.#setAside(move);
      case "let-go":
        return this.#release(move, signal);
      case "undo":
        return this.#rollBack(move, reason, signal);
    }
  }

  #contextOf({ id }: Move): MoveContext {
    return defined(this.contexts.get(id), "a move that this agent started");
  }

  async #unfit({ to }: Move, plan: Plan, signal: AbortSignal): Promise<StepResult | undefined> {
    const offers = await offersOf(this.#ports, to, plan);
    const reason = offers.ok ? await pullImages(this.#ports, to, plan, signal) : offers.error;
    return reason === undefined
      ? undefined
      : { kind: "failed", reason: `${nodeNameOf(this.#ports.view, to)}: ${reason}` };
  }

  async #pass(move: Move, isLast: boolean, signal: AbortSignal): Promise<StepResult> {
    const context = this.#contextOf(move);
    const transfer = (context.transfer ??= await this.#ports.transfers.open(
      move.to,
      move.id,
      move.cargo.volumes,
    ));
    if (signal.aborted) transfer.close();
    const pass = await transfer.pass({ isLast });
    this.#ports.logger.info("volumes copied", { move: move.id, isLast, ...pass });
    return { kind: "passed", tookMs: pass.tookMs };
  }

  /**
   * Checks that the replicas can be stopped for the final copy. Plans the move again, because the deployments
   * may have changed and the target may have filled up while the volumes were being copied.
   */
  async #check(move: Move, signal: AbortSignal): Promise<StepResult> {
    try {
      const plan = await planMove(this.#ports, this.#contextOf(move).request, move.from);
      const unfit = await this.#unfit(move, plan, signal);
      if (unfit !== undefined) return unfit;
      const refusal = reasonToWait(this.#ports, plan) ?? (await this.#reserveStops(move, plan));
      const reason = refusal ?? reasonToWait(this.#ports, plan);
      return reason === undefined ? { kind: "fit", cargo: plan.cargo } : { kind: "wait", reason };
    } catch (error) {
      if (!(error instanceof ProblemError) || error.problem.code !== "no-steward") throw error;
      return { kind: "wait", reason: error.message };
    }
  }

  /** Returns the reason to wait, if a disruption budget does not allow the replicas to stop. */
  async #reserveStops({ id }: Move, { views, cargo }: Plan): Promise<string | undefined> {
    const { deployments, change, clock } = this.#ports;
    const ports = { change, inspect: deployments.inspect.bind(deployments) };
    for (const view of views.filter(({ spec }) => spec.disruption !== undefined)) {
      const { slots = [] } = cargo.parties.find(({ deployment }) => deployment === view.id) ?? {};
      const options = { requestId: `${id}/${clock.now()}` };
      const problem = await reserveStop(ports, view, ({ replica }) => slots.includes(replica), options);
      if (problem !== undefined) return problem.message;
    }
    return undefined;
  }

  /**
   * Waits for the replicas to stop. `Fence` has already told the supervisor to stop them, at the start of
   * this step.
   */
  async #stop({ cargo: moveSet }: Move, signal: AbortSignal): Promise<StepResult> {
    const { promiseTable, clock } = this.#ports;
    const isAffected = (terms: PromiseTerms): boolean => mounts(terms, moveSet);
    const stopsMs = promiseTable
      .entries()
      .filter(({ terms }) => isAffected(terms))
      .map(({ terms: { template } }) => template.stopTimeoutMs * template.containers.length);
    const until = clock.now() + Math.max(0, ...stopsMs) + stopGraceMs;
    while (!signal.aborted && !(await promiseTable.isStill("move", isAffected))) {
      if (clock.now() > until) return { kind: "failed", reason: "a replica did not stop in time" };
      await pause(clock, pollIntervalMs, signal);
    }
    return done;
  }

  async #decide(move: Move): Promise<StepResult> {
    const { peers, view } = this.#ports;
    const target = nodeNameOf(view, move.to);
    this.contexts.get(move.id)?.transfer?.close();
    try {
      const { refusal } = await peers.call(move.to, methods.takeMove, { move }, offerTimeoutMs);
      return refusal === undefined ? done : { kind: "refused", reason: `${target}: ${refusal}` };
    } catch (error) {
      return {
        kind: "failed",
        reason: `${target} has not confirmed that it accepted the data: ${errorMessage(error)}`,
      };
    }
  }

  async #setAside({ id, from, to, cargo: moveSet }: Move): Promise<StepResult> {
    const { copier, clock, dataPlaces, view } = this.#ports;
    for (const volume of moveSet.volumes)
      await copier.setAside({ ...volume, move: id, movedTo: nodeNameOf(view, to), atMs: clock.wallMs() });
    for (const { deployment, slots } of moveSet.parties)
      for (const place of await dataPlaces.of(deployment))
        if (place.node === from && (place.replica === undefined || slots.includes(place.replica)))
          await dataPlaces.unregister(deployment, place);
    return done;
  }

  async #release({ id, cargo: moveSet }: Move, signal: AbortSignal): Promise<StepResult> {
    const { promiseTable, clock, logger } = this.#ports;
    const left = () => unfinished(promiseTable).flatMap((terms) => (mounts(terms, moveSet) ? terms.id : []));
    const until = clock.now() + releaseWaitMs;
    while (left().length > 0 && clock.now() < until && !signal.aborted)
      await pause(clock, pollIntervalMs, signal);
    // Give the promises back while `Fence` still blocks their replicas. The supervisor persists the return of
    // the promises before the end of the block, so a replica cannot restart here without its data.
    promiseTable.giveBack(left(), causeText("data-moved"));
    logger.info("volumes released after a move", { move: id });
    return done;
  }

  /**
   * Rolls back a move. Notifications are best effort: the target node also detects the rollback by polling,
   * and a cohort that is not notified only lacks an event in its history.
   */
  async #rollBack(move: Move, reason: string | undefined, signal: AbortSignal): Promise<StepResult> {
    const { peers, clock, logger } = this.#ports;
    const context = this.contexts.get(move.id);
    logger.info("volume move abandoned", { move: move.id, reason });
    context?.transfer?.close();
    void peers.call(move.to, methods.dropMove, { id: move.id }, offerTimeoutMs).catch(() => undefined);
    if (context !== undefined && context.isAnnounced !== true) return done;
    for (let attempt = 1; attempt <= notifyAttemptsMax && !signal.aborted; attempt++)
      try {
        await notifyCohorts(this.#ports, move, "stayed", reason);
        break;
      } catch {
        await pause(clock, offerTimeoutMs, signal);
      }
    return done;
  }
}
