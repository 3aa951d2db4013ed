/**
 * This node's part in moving volumes between nodes. Drives the move state machine, and serves the requests of
 * the other node (source or target) in each move.
 */
import { stageOf, type Departure } from "../../core/moving/departure.ts";
import { arrivalSteps, type ArrivalStep } from "../../core/moving/move-records.ts";
import type { NodeStatusOf, Step } from "../../core/moving/protocol.ts";
import { volumeLabel, type MoveSetVolume, type MoveView } from "../../model/storage/volume-move.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { nodeNameOf } from "../cohorts/views/deployment-views.ts";
import { VolumeTransfers } from "../containers/volume-transfers.ts";
import type { Keyring } from "../identity/keyring.ts";
import { Arrivals, type ArrivalsPorts } from "./arrivals.ts";
import { Departures, type DeparturesPorts } from "./departures.ts";
import { Fence, type FencePorts } from "./fence.ts";
import { LedgerLane, type LedgerLanePorts } from "./ledger-lane.ts";
import { MoveRequests, type MoveRequestsPorts } from "./move-requests.ts";
import type { Members } from "../../core/cohort/messages.ts";

export type VolumeMovesPorts = Omit<
  ArrivalsPorts & DeparturesPorts & FencePorts & LedgerLanePorts & MoveRequestsPorts,
  "ledger" | "transfers" | "departures" | "viewOf" | "standing" | "perform" | "stepped"
> & { readonly keyring: Pick<Keyring, "isForgotten">; readonly fleet: () => Members };

const cleanupIntervalMs = 3_600_000;

export class VolumeMoves {
  readonly requests: MoveRequests;
  readonly fence: Fence;
  readonly #ports: VolumeMovesPorts;
  readonly #ledger: LedgerLane;
  readonly #transfers: VolumeTransfers;
  readonly #departures: Departures;
  readonly #arrivals: Arrivals;
  readonly #isOpen = Promise.withResolvers<void>();
  #cancelCleanup: (() => void) | undefined;
  #otherEnds: readonly string[] = [];

  constructor(ports: VolumeMovesPorts) {
    this.#ports = ports;
    const { peers } = ports;
    const ledger = (this.#ledger = new LedgerLane({
      ...ports,
      standing: (node) => this.#standing(node),
      perform: async ({ step, move, reason }, signal) => {
        await this.#isOpen.promise;
        return isOfArrival(step)
          ? this.#arrivals.perform(step, move)
          : this.#departures.perform(step, move, reason, signal);
      },
      stepped: () => this.#stepped(),
    }));
    this.#transfers = new VolumeTransfers({
      ...ports,
      expects: (from, copy) => {
        const { move, step } = ledger.machine.arrivals.get(copy.move) ?? {};
        return (
          step === "expect" && move?.from === from && ledger.machine.moveOf({ volumes: [copy] }) === move
        );
      },
    });
    const parts = { ...ports, ledger, transfers: this.#transfers };
    const departures = (this.#departures = new Departures(parts));
    this.#arrivals = new Arrivals(parts);
    this.fence = new Fence(parts, peers.self);
    this.requests = new MoveRequests({ ...parts, departures, viewOf: (one) => this.#viewOf(one) });
    const consent = (refusal: string | undefined) => (refusal === undefined ? {} : { refusal });
    peers.handle(methods.expectMove, async (_from, { move, bytes }) =>
      consent(await this.#arrivals.expect(move, bytes)),
    );
    peers.handle(methods.takeMove, async (_from, { move }) => consent(await this.#arrivals.take(move)));
    peers.handle(methods.dropMove, async (_from, { id }) => {
      await ledger.take({ kind: "drop", id });
      return {};
    });
  }

  /**
   * Loads the persisted moves. Must be called before the supervisor starts any container, because a volume
   * may be in the middle of a move.
   */
  start(): Promise<void> {
    return this.#ledger.start();
  }

  /** Allows move steps to run. Call this once the promise table is loaded and peers are reachable. */
  open(): void {
    this.#isOpen.resolve();
    this.#cleanUp();
  }

  close(): void {
    this.#cancelCleanup?.();
    this.#ledger.close();
    this.#departures.close();
  }

  /** Throws ProblemError if the volume is being moved. */
  refuseMoving(volume: MoveSetVolume): void {
    const move = this.#ledger.machine.moveOf({ volumes: [volume] });
    if (move === undefined) return;
    const [from, to] = [move.from, move.to].map((node) => nodeNameOf(this.#ports.view, node));
    throw new ProblemError({
      code: "conflict",
      message: `volume ${volume.volume} is moving from ${from} to ${to}`,
      next: "try again when the move has finished",
    });
  }

  /** Forgets that these slots and volumes once moved away from this node. */
  dropForwardings(keys: readonly string[]): Promise<void> {
    return this.#ledger.take({ kind: "begun-anew", keys });
  }

  #cleanUp(): void {
    const { clock, logger } = this.#ports;
    this.#cancelCleanup = clock.at(clock.now() + cleanupIntervalMs, () => this.#cleanUp());
    Promise.all([this.#arrivals.dropLeftovers(), this.#transfers.removeExpired()]).catch((error: unknown) => {
      logger.warn("failed to remove leftovers of volume moves", { error: String(error) });
    });
  }

  #stepped(): void {
    this.fence.renew();
    const { contexts } = this.#departures;
    const { departures, arrivals } = this.#ledger.machine;
    const targets = departures.values().flatMap(({ step, move }) => (step === "over" ? [] : [move.to]));
    this.#otherEnds = [...targets, ...arrivals.values().map(({ move }) => move.from)];
    this.#ports.discovery.subscribe("moves", this.#otherEnds);
    for (const [id, context] of contexts)
      if (departures.has(id)) context.hasBegun = true;
      else if (context.hasBegun === true) contexts.delete(id);
  }

  #standing(node: string): ReturnType<NodeStatusOf> {
    if (this.#ports.keyring.isForgotten(node)) return "forgotten";
    const { discovery, fleet, view } = this.#ports;
    if (discovery.isPartial) {
      // The first step of a move comes before the subscription, and a pending subscription is a suspect.
      const { alive, suspect } = fleet();
      const isUp = !this.#otherEnds.includes(node) || [...alive, ...suspect].some(({ id }) => id === node);
      return isUp ? "up" : "away";
    }
    const status = view.member(node)?.status;
    return status === "alive" || status === "suspect" ? "up" : "away";
  }

  #viewOf(departure: Departure): MoveView {
    const { move, passes, waiting, reason = waiting?.reason } = departure;
    const { id, from, to, cargo: moveSet } = move;
    const { bytes, transfer } = this.#departures.contexts.get(id) ?? {};
    const passMs = passes.at(-1);
    return {
      id,
      namespace: moveSet.volumes[0]?.owner.namespace ?? "",
      volumes: moveSet.volumes.map(volumeLabel),
      deployments: moveSet.parties.map(({ name, slots }) => ({ name, replicas: slots })),
      from,
      fromName: nodeNameOf(this.#ports.view, from),
      to,
      toName: nodeNameOf(this.#ports.view, to),
      stage: stageOf(departure),
      ...omitUndefined({ bytes }),
      sentBytes: transfer?.sentBytes ?? 0,
      passes: passes.length,
      ...omitUndefined({ passMs, reason }),
    };
  }
}

function isOfArrival(step: Step): step is ArrivalStep {
  return arrivalSteps.some((one) => one === step);
}
