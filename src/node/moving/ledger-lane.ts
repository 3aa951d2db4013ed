/**
 * Runs the state machine for volume moves as part of this node's turns, and persists its ledger. The ledger
 * lists the moves in progress, and the node to which each moved volume has gone.
 */
import * as v from "valibot";
import {
  arrivalSteps,
  departureSteps,
  emptyMoveRecords,
  type MoveRecords,
} from "../../core/moving/move-records.ts";
import { MovingMachine } from "../../core/moving/machine.ts";
import type { MovingEffect, MovingInput, NodeStatusOf, StepResult } from "../../core/moving/protocol.ts";
import { errorMessage } from "../../model/error-message.ts";
import { encode } from "../../wire/encoding/codec.ts";
import { moveSchema } from "../../wire/rpc/volume-moves.ts";
import { countSchema, idSchema } from "../../wire/schemas/scalars.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import { MachineLane, type LanePorts } from "../turn/machine-lane.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../turn/persisted-record.ts";
import type { Work } from "../turn/turn.ts";

export type StepEffect = Extract<MovingEffect, { readonly kind: "step" }>;

export interface LedgerLanePorts extends LanePorts, PersistedRecordPorts {
  readonly standing: NodeStatusOf;
  /** Performs one step. A rejection fails the step. `signal` aborts when the next step of the move begins. */
  readonly perform: (effect: StepEffect, signal: AbortSignal) => Promise<StepResult>;
  readonly stepped: () => void;
}

const key = "moves";
const ledgerSchema: Checked<MoveRecords> = v.object({
  departures: v.array(
    v.object({ move: moveSchema, step: v.picklist(departureSteps), reason: v.exactOptional(v.string()) }),
  ),
  arrivals: v.array(v.object({ move: moveSchema, step: v.picklist(arrivalSteps) })),
  forwardings: v.array(v.object({ key: v.string(), to: idSchema, epoch: v.exactOptional(countSchema) })),
});

export class LedgerLane {
  readonly machine: MovingMachine;
  readonly #ports: LedgerLanePorts;
  readonly #lane: MachineLane<MovingInput, MovingEffect>;
  /** The running step of each move, keyed by move ID. */
  readonly #runningSteps = new Map<string, AbortController>();

  constructor(ports: LedgerLanePorts) {
    this.#ports = ports;
    this.machine = new MovingMachine(ports.standing);
    this.#lane = new MachineLane(ports, {
      machine: this.machine,
      timeout: { kind: "timeout" },
      work: (effect) => this.#work(effect),
      stepped: ports.stepped,
    });
  }

  async start(): Promise<void> {
    const stored = new PersistedRecord(this.#ports, { key, schema: ledgerSchema, subject: "volume moves" });
    const ledger = await stored.read();
    if (ledger !== undefined) await this.take({ kind: "start", ledger });
  }

  close(): void {
    this.#lane.close();
    for (const step of this.#runningSteps.values()) step.abort();
  }

  /** Feeds an input to the state machine, and resolves once the resulting state is durable. */
  async take(input: MovingInput): Promise<void> {
    this.#lane.feed(input);
    await this.seen(() => undefined);
  }

  /**
   * Reads the state machine and resolves once that state is durable, so the result is safe to send to other
   * nodes.
   */
  seen<T>(read: (machine: MovingMachine) => T): Promise<T> {
    return this.#lane.readDurable(() => read(this.machine));
  }

  #work(effect: MovingEffect): Work {
    if (effect.kind === "step") return { kind: "do", run: () => void this.#perform(effect) };
    const place = { table: "node", key } as const;
    const isEmpty = JSON.stringify(effect.ledger) === JSON.stringify(emptyMoveRecords);
    return {
      kind: "write",
      writes: [
        isEmpty ? { kind: "delete", ...place } : { kind: "put", ...place, value: encode(effect.ledger) },
      ],
    };
  }

  async #perform(effect: StepEffect): Promise<void> {
    const { step, move } = effect;
    const work = new AbortController();
    this.#runningSteps.get(move.id)?.abort();
    this.#runningSteps.set(move.id, work);
    const { logger, perform } = this.#ports;
    logger.debug("running a volume move step", { move: move.id, step });
    const result = await perform(effect, work.signal).catch((error: unknown): StepResult => ({
      kind: "failed",
      reason: errorMessage(error),
    }));
    if (work.signal.aborted) return;
    if (result.kind === "failed")
      logger.info("volume move step failed", { move: move.id, step, reason: result.reason });
    this.#runningSteps.delete(move.id);
    this.#lane.feed({ kind: "stepped", id: move.id, step, result });
  }
}
