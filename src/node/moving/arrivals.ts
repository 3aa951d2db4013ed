/**
 * The target node's side of a volume move: performs the target's steps, and responds to the source node's
 * requests. See docs/internals/protocols/moving.md.
 */
import { volumeKey, type ArrivalStep } from "../../core/moving/move-records.ts";
import type { StepResult } from "../../core/moving/protocol.ts";
import { formatMemory } from "../../format/bytes.ts";
import { removeVolumeCommand } from "../../model/problems/advice-text.ts";
import { isOver, formatVolumeName, type Move } from "../../model/storage/volume-move.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { VolumeCopier } from "../../ports/volume-copier.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import type { Peers } from "../peers/peers.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { mounts, unfinished } from "./fence.ts";
import type { LedgerLane } from "./ledger-lane.ts";
import { offerTimeoutMs } from "./targets.ts";
import { notifyCohorts, type NotifyCohortsPorts } from "./notify-cohorts.ts";

export interface ArrivalsPorts extends NotifyCohortsPorts {
  readonly ledger: LedgerLane;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly promiseTable: PromiseTableDriver;
  readonly copier: VolumeCopier;
  readonly volumes: Pick<VolumeStore, "owners">;
  readonly dataPlaces: Pick<DataLocations, "registerNewest">;
  readonly volumeLocations: Pick<VolumeLocations, "arrived">;
  /** Returns whether a restore needs the incoming copies of this name. */
  readonly isInstalling: (id: string) => boolean;
}

const done: StepResult = { kind: "done" };
/**
 * The target needs this multiple of the data's size as free disk space, because the data may grow during the
 * move.
 */
const headroomFactor = 1.1;
const pollIntervalMs = 10;
/**
 * How long `take` waits for the received volumes to be installed. This is shorter than the source's RPC
 * timeout, so the source gets an error and retries.
 */
const installWaitMs = 2_000;

export class Arrivals {
  readonly #ports: ArrivalsPorts;

  constructor(ports: ArrivalsPorts) {
    this.#ports = ports;
  }

  /** Removes partly received volumes that an earlier agent run left behind. */
  async dropLeftovers(): Promise<void> {
    const { copier, ledger, isInstalling } = this.#ports;
    for (const move of new Set((await copier.incoming()).map((copy) => copy.move)))
      if (!ledger.machine.arrivals.has(move) && !isInstalling(move)) await copier.drop(move);
  }

  /** Prepares to receive a move. Resolves with the reason if this node rejects it. */
  async expect(move: Move, bytes: number | undefined): Promise<string | undefined> {
    const { ledger } = this.#ports;
    // Reserve the volumes before `#reasonToReject` checks that they do not exist here. Otherwise a replica
    // could create one of them after the check.
    await ledger.take({ kind: "expect", move });
    if (ledger.machine.arrivals.get(move.id)?.step !== "expect")
      return "is already part of another move of these volumes";
    const refusal = await this.#reasonToReject(move, bytes);
    if (refusal !== undefined) await ledger.take({ kind: "drop", id: move.id });
    return refusal;
  }

  async #reasonToReject({ cargo: moveSet }: Move, bytes = 0): Promise<string | undefined> {
    const { promiseTable, volumes, copier } = this.#ports;
    const own = (await volumes.owners()).flatMap(({ owner, volumes: names }) =>
      names.map((volume) => volumeKey({ owner, volume })),
    );
    const duplicate = moveSet.volumes.find((volume) => own.includes(volumeKey(volume)));
    const user = unfinished(promiseTable).find((terms) => mounts(terms, moveSet));
    if (user !== undefined)
      return `runs replica ${user.replica} of ${user.name} on a volume with the same name`;
    if (duplicate !== undefined)
      return `already has a volume ${formatVolumeName(duplicate)}; run ${removeVolumeCommand(duplicate.owner, duplicate.volume)} on that node to remove it`;
    const [freeBytes, needed] = [await copier.freeBytes(), Math.ceil(bytes * headroomFactor)];
    return freeBytes >= needed
      ? undefined
      : `has ${formatMemory(freeBytes)} of free disk space, but the data needs ${formatMemory(needed)}`;
  }

  /**
   * Handles the source node's request to take over the data, which is the commit point of a move. Resolves
   * with undefined if this node has accepted the data, or with a reason if this node has refused the data for
   * good. Rejects while the outcome is undecided.
   */
  async take(move: Move): Promise<string | undefined> {
    const { ledger, copier, clock } = this.#ports;
    const complete = (await copier.incoming())
      .filter((copy) => copy.move === move.id && copy.isWhole)
      .map(volumeKey);
    const isComplete = move.cargo.volumes.every((volume) => complete.includes(volumeKey(volume)));
    await ledger.take(isComplete ? { kind: "take", move } : { kind: "drop", id: move.id });
    // Respond only once the received volumes are installed here, because the source node sets its volumes
    // aside when it gets the response.
    for (const until = clock.now() + installWaitMs; clock.now() < until; await pause(clock, pollIntervalMs)) {
      const step = await ledger.seen(({ arrivals }) => arrivals.get(move.id)?.step);
      if (step === "tell" || step === "outlast") return undefined;
      if (step !== "install") return "discarded its copy of the data";
    }
    throw new Error("this node has not installed its copy of the volume yet");
  }

  async perform(step: ArrivalStep, move: Move): Promise<StepResult> {
    const { copier, clock, peers, logger } = this.#ports;
    switch (step) {
      case "expect":
      case "outlast": {
        const { moves } = await peers.call(move.from, methods.moves, {}, offerTimeoutMs);
        const isActive = moves.some((one) => one.id === move.id && !isOver(one));
        return isActive ? { kind: "wait", reason: "the source node is still working on the move" } : done;
      }
      case "install": {
        const atMs = clock.wallMs();
        const slots = new Set(move.cargo.parties.flatMap((moved) => moved.slots));
        const users = [...slots].map((replica) => ({ replica, promise: `move ${move.id}`, atMs }));
        await copier.takeIntoUse(move.id, users, atMs);
        logger.info("volumes received and installed", { move: move.id });
        return done;
      }
      case "tell":
        await this.#announce(move);
        return done;
      case "drop":
        await copier.drop(move.id);
        return done;
    }
  }

  /**
   * Announces the data's new location. The directory is updated before the cohorts are notified: a notified
   * cohort awards replicas to this node, and admitting them checks the directory.
   */
  async #announce(move: Move): Promise<void> {
    const { volumeLocations, dataPlaces, clock } = this.#ports;
    const { epochs, parties: movedDeployments, volumes } = move.cargo;
    await Promise.all(epochs.map(({ volume, epoch }) => volumeLocations.arrived(volume, epoch)));
    const registrations = movedDeployments
      .filter(({ deployment }) => volumes.some(({ owner }) => owner.deployment === deployment))
      .flatMap(({ deployment, slots }) =>
        slots.map((replica) =>
          dataPlaces.registerNewest(deployment, { node: move.to, replica, atMs: clock.wallMs() }),
        ),
      );
    await Promise.all([...registrations, notifyCohorts(this.#ports, move, "moved")]);
  }
}
