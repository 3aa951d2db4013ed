/**
 * State machine for all volume moves on one node, as source and as target. Each move has at most one step in
 * flight. docs/internals/protocols/moving.md describes the protocol and its invariants.
 */
import type { MoveSet, Move } from "../../model/storage/volume-move.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Instant, Machine } from "../machine.ts";
import { arrivalAfter, pollIntervalMs, isAccepted, type Arrival } from "./arrival.ts";
import {
  departureAfter,
  aborted,
  holdsVolumes,
  isRevocable,
  retryMs,
  withTarget,
  type Departure,
} from "./departure.ts";
import {
  emptyMoveRecords,
  forwardingsMax,
  forwardingsOf,
  shareVolumes,
  volumeKey,
  type Forwarding,
  type MoveRecords,
} from "./move-records.ts";
import type { MovingEffect, MovingInput, NodeStatusOf } from "./protocol.ts";

/** Number of finished moves that are kept for status queries. */
const overMax = 32;

export class MovingMachine implements Machine<MovingInput, MovingEffect> {
  readonly #standing: NodeStatusOf;
  readonly #departures = new Map<string, Departure>();
  readonly #arrivals = new Map<string, Arrival>();
  #forwardings: ReadonlyMap<string, Forwarding> = new Map();
  #written = JSON.stringify(emptyMoveRecords);
  #deadline: Instant | undefined;

  constructor(standing: NodeStatusOf) {
    this.#standing = standing;
  }

  step(input: MovingInput, now: Instant): readonly MovingEffect[] {
    this.#apply(input, now);
    for (const [id, one] of this.#departures) this.#departures.set(id, withTarget(one, this.#standing, now));
    const over = [...this.#departures].filter(([, { step }]) => step === "over");
    for (const [id] of over.slice(0, -overMax)) this.#departures.delete(id);
    return [...this.#persist(), ...this.#beginSteps(now)];
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  get departures(): ReadonlyMap<string, Departure> {
    return this.#departures;
  }

  get arrivals(): ReadonlyMap<string, Arrival> {
    return this.#arrivals;
  }

  /** The node to which each slot's or volume's data has moved from this node, by slot key or volume key. */
  get forwardings(): ReadonlyMap<string, Forwarding> {
    return this.#forwardings;
  }

  /** Returns the keys of the volumes that no container may currently use. */
  held(): ReadonlySet<string> {
    const leaving = [...this.#departures.values()].filter(holdsVolumes);
    const coming = [...this.#arrivals.values()].filter(({ step }) => step === "expect" || step === "install");
    return new Set([...leaving, ...coming].flatMap(({ move }) => move.cargo.volumes.map(volumeKey)));
  }

  /** Returns the active move that includes any of these volumes. */
  moveOf(moveSet: Pick<MoveSet, "volumes">): Move | undefined {
    const leaving = [...this.#departures.values()].filter(({ step }) => step !== "over" && step !== "undo");
    const coming = [...this.#arrivals.values()].filter(({ step }) => step !== "outlast" && step !== "drop");
    return [...leaving, ...coming].find(({ move }) => shareVolumes(move.cargo, moveSet))?.move;
  }

  #apply(input: MovingInput, now: Instant): void {
    switch (input.kind) {
      case "start":
        return this.#start(input.ledger, now);
      case "depart": {
        const { kind: _kind, ...wanted } = input;
        if (this.moveOf(input.move.cargo) === undefined)
          this.#departures.set(input.move.id, { ...wanted, step: "prepare", dueAt: now, passes: [] });
        return;
      }
      case "cancel": {
        const departure = this.#departures.get(input.id);
        if (departure !== undefined && isRevocable(departure))
          this.#departures.set(input.id, aborted(departure, input.reason, now));
        return;
      }
      case "expect": {
        const { move } = input;
        if (this.#arrivals.has(move.id)) return;
        // A source has only one move per volume at a time, so it must have aborted any earlier move of these
        // volumes.
        for (const { move: earlier } of this.#arrivals.values())
          if (earlier.from === move.from && shareVolumes(earlier.cargo, move.cargo))
            this.#apply({ kind: "drop", id: earlier.id }, now);
        if (this.moveOf(move.cargo) === undefined)
          this.#arrivals.set(move.id, { move, step: "expect", dueAt: now + pollIntervalMs });
        return;
      }
      case "take": {
        const { move } = input;
        if (this.#arrivals.get(move.id)?.step !== "expect") return;
        this.#arrivals.set(move.id, { move, step: "install", dueAt: now });
        return this.#forget(forwardingsOf(move).map(({ key }) => key));
      }
      case "drop": {
        const arrival = this.#arrivals.get(input.id);
        if (arrival?.step === "expect")
          this.#arrivals.set(input.id, { ...arrival, step: "drop", dueAt: now });
        return;
      }
      case "begun-anew":
        return this.#forget(input.keys);
      case "stepped":
        return this.#stepped(input, now);
      case "timeout":
    }
  }

  #start(ledger: MoveRecords, now: Instant): void {
    this.#written = JSON.stringify(ledger);
    this.#forwardings = new Map(ledger.forwardings.map((one) => [one.key, one]));
    for (const one of ledger.arrivals) this.#arrivals.set(one.move.id, { ...one, dueAt: now });
    for (const one of ledger.departures) {
      const departure = { ...one, dueAt: now, passes: [] };
      const reason = "the source node's agent restarted";
      this.#departures.set(one.move.id, isRevocable(departure) ? aborted(departure, reason, now) : departure);
    }
  }

  #stepped({ id, step, result }: Extract<MovingInput, { readonly kind: "stepped" }>, now: Instant): void {
    const departure = this.#departures.get(id);
    if (departure?.step === step) {
      const next = departureAfter(departure, result, now);
      this.#departures.set(id, next);
      if (step === "decide" && next.step === "set-aside") this.#forward(forwardingsOf(next.move));
    }
    const arrival = this.#arrivals.get(id);
    if (arrival?.step !== step) return;
    const next = arrivalAfter(arrival, result, this.#standing, now);
    if (next === undefined) this.#arrivals.delete(id);
    else this.#arrivals.set(id, next);
  }

  #forward(added: readonly Forwarding[]): void {
    this.#forget(added.map(({ key }) => key));
    const all = [...this.#forwardings.values(), ...added].slice(-forwardingsMax);
    this.#forwardings = new Map(all.map((one) => [one.key, one]));
  }

  #forget(keys: readonly string[]): void {
    this.#forwardings = new Map([...this.#forwardings].filter(([key]) => !keys.includes(key)));
  }

  /**
   * Returns a `persist` effect if the stored state changed. All steps that a restarted agent would abort are
   * stored as `prepare`, so that stopping the replicas does not wait for a disk write.
   */
  #persist(): readonly MovingEffect[] {
    const ledger: MoveRecords = {
      departures: [...this.#departures.values()].flatMap((one) => {
        const { move, step, reason } = one;
        if (step === "over") return [];
        return {
          move,
          step: isRevocable(one) ? "prepare" : step,
          ...omitUndefined({ reason }),
        };
      }),
      arrivals: [...this.#arrivals.values()].filter(isAccepted).map(({ move, step }) => ({ move, step })),
      forwardings: [...this.#forwardings.values()],
    };
    const text = JSON.stringify(ledger);
    if (text === this.#written) return [];
    this.#written = text;
    return [{ kind: "persist", ledger }];
  }

  #beginSteps(now: Instant): readonly MovingEffect[] {
    const effects: MovingEffect[] = [];
    const times: Instant[] = [];
    for (const [id, departure] of this.#departures) {
      const { move, step, dueAt, reason } = departure;
      if (step === "over") continue;
      // A step may hang on an unreachable target, so wake up regularly to check the target's status.
      times.push(dueAt !== undefined && dueAt > now ? dueAt : now + retryMs);
      if (dueAt === undefined || dueAt > now) continue;
      this.#departures.set(id, { ...departure, dueAt: undefined });
      effects.push({ kind: "step", step, move, ...omitUndefined({ reason }) });
    }
    for (const [id, arrival] of this.#arrivals) {
      const { move, step, dueAt } = arrival;
      if (dueAt === undefined) continue;
      if (dueAt > now) times.push(dueAt);
      else {
        this.#arrivals.set(id, { ...arrival, dueAt: undefined });
        effects.push({ kind: "step", step, move });
      }
    }
    this.#deadline = times.length === 0 ? undefined : Math.min(...times);
    return effects;
  }
}
