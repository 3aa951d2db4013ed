/**
 * The driver of the state machine that bootstraps (creates) one cohort. Either of two nodes runs it: the
 * bootstrap node, which got the create request, or a leader that was elected before the bootstrap was
 * confirmed. This file executes the effects that both have in common: waiting for the fleet, querying
 * witnesses and directory nodes, and cancelling the bootstrap.
 *
 * The driver runs outside the node's turns. It persists nothing, so its response need not wait for a commit
 * in progress.
 */
import type { Members } from "../../core/cohort/messages.ts";
import { BootstrapMachine } from "../../core/bootstrap/machine.ts";
import type { BootstrapEffect, BootstrapInput } from "../../core/bootstrap/protocol.ts";
import type { WitnessResult } from "../../core/bootstrap/witnesses.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import { type Clock, pause } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import { queryWitnesses, reserveName, type NamedWitnessResult, type WitnessPorts } from "./witnesses.ts";

export interface BootstrapDriverPorts extends WitnessPorts {
  readonly directory: Directory;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly fleet: () => Members;
}

/** The effects that a bootstrap node and an elected leader execute differently. */
export type RoleEffect = Exclude<
  BootstrapEffect,
  { kind: "search" | "ask-witnesses" | "reserve" | "claim" | "publish" | "abandon" }
>;

export interface BootstrapDriverOptions {
  readonly isFleetKnown: () => boolean;
  /** Returns true once this node is no longer responsible for the bootstrap. */
  readonly isOver?: () => boolean;
  /**
   * Returns true if this node has been elected leader of the group. An elected node must not cancel the
   * bootstrap, because the voters would obey the cancellation as one from their leader (invariant F8 in
   * docs/internals/protocols/bootstrap.md).
   */
  readonly isElected?: (group: GroupId) => boolean;
  readonly witnessed?: (result: WitnessResult) => void;
  readonly runEffect: (effect: RoleEffect) => Promise<void>;
  /** Called if the bootstrap ends without a result. */
  readonly failed: (error: unknown) => void;
}

const searchPauseMs = 20;
const abandonTimeoutMs = 1_500;

export class BootstrapDriver {
  /** The machines of the last witness query, for their names. */
  witnesses: NamedWitnessResult["named"] = [];
  readonly #ports: BootstrapDriverPorts;
  readonly #options: BootstrapDriverOptions;
  readonly #machine: BootstrapMachine;
  readonly #effects: BootstrapEffect[] = [];
  #isRunning = false;
  #isClosed = false;
  #cancelTimer: (() => void) | undefined;
  #directoryError: unknown;

  constructor(ports: BootstrapDriverPorts, options: BootstrapDriverOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#machine = new BootstrapMachine(ports.peers.self);
  }

  /** The error from querying the directory nodes, if any. */
  get directoryError(): unknown {
    return this.#directoryError;
  }

  feed(input: BootstrapInput): void {
    if (this.#isClosed) return;
    this.#effects.push(...this.#machine.step(input, this.#ports.clock.now()));
    if (!this.#isRunning) void this.#run();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer?.();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (let next = this.#effects.shift(); next !== undefined; next = this.#effects.shift()) {
      this.#runEffect(next).catch((error: unknown) => this.#fail(error));
      // Yield, so that an effect's work is queued in the node's turn before the next effect starts.
      await Promise.resolve();
    }
    this.#isRunning = false;
    this.#rearm();
  }

  #fail(error: unknown): void {
    this.close();
    this.#options.failed(error);
  }

  #rearm(): void {
    this.#cancelTimer?.();
    const deadline = this.#isClosed ? undefined : this.#machine.deadline();
    this.#cancelTimer =
      deadline === undefined
        ? undefined
        : this.#ports.clock.at(deadline, () => this.#advance({ kind: "timeout" }));
  }

  #advance(input: BootstrapInput): void {
    if (this.#isClosed) return;
    if (this.#options.isOver?.() === true)
      this.#fail(new Error("this node is no longer responsible for creating the deployment's cohort"));
    else this.feed(input);
  }

  async #runEffect(effect: BootstrapEffect): Promise<void> {
    switch (effect.kind) {
      case "search":
        return this.#search();
      case "ask-witnesses":
        return this.#witnessed(await queryWitnesses(this.#ports, effect.deployment));
      case "reserve":
        return this.#witnessed(await reserveName(this.#ports, effect.record));
      case "claim":
        return this.#claim(effect.record);
      case "publish":
        return this.#publish(effect.record);
      case "abandon":
        return this.#abandon(effect.record);
      default:
        return this.#options.runEffect(effect);
    }
  }

  #witnessed({ named, ...result }: NamedWitnessResult): void {
    this.witnesses = named;
    this.#options.witnessed?.(result);
    this.#advance({ kind: "witnessed", ...result });
  }

  async #search(): Promise<void> {
    while (!this.#isClosed && !this.#options.isFleetKnown() && this.#options.isOver?.() !== true)
      await pause(this.#ports.clock, searchPauseMs);
    this.#advance({ kind: "fleet-met" });
  }

  async #claim(record: CohortRecord): Promise<void> {
    const claim = await this.#orUndefined(this.#ports.directory.claim(record));
    const { alive, suspect } = this.#ports.fleet();
    const idsOf = (members: readonly { readonly id: NodeId }[]) => members.map(({ id }) => id);
    this.feed({ kind: "claimed", claim, alive: idsOf(alive), suspect: idsOf(suspect) });
  }

  async #publish(record: CohortRecord): Promise<void> {
    const seen = await this.#orUndefined(this.#ports.directory.publish(record));
    this.feed({ kind: "record-seen", record: seen });
  }

  /** Resolves to undefined if the directory call fails, for example because the local disk is too slow. */
  async #orUndefined<Result>(response: Promise<Result>): Promise<Result | undefined> {
    try {
      return await response;
    } catch (error) {
      this.#directoryError = error;
      this.#ports.logger.debug("directory call failed while creating a cohort", { error: String(error) });
      return undefined;
    }
  }

  #abandon(record: CohortRecord): void {
    const { peers, directory, logger } = this.#ports;
    if (this.#options.isElected?.(record.group) === true) return;
    directory.unclaim(record);
    const { group, voters } = record;
    for (const node of voters)
      peers.call(node, methods.abandon, { group }, abandonTimeoutMs).catch((error: unknown) => {
        logger.debug("failed to remove an abandoned group from a voter", { node, error: String(error) });
      });
  }
}
