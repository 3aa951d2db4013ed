/**
 * State machine for quorum loss. It recovers deployments whose cohorts have lost most voters, merges lineages
 * when those voters return, and removes stale state. Each node runs one machine. It persists nothing: after a
 * restart, the periodic scans find any unfinished work.
 */
import { unreachable } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Instant, Machine } from "../../machine.ts";
import { RecoveryContext } from "./desk.ts";
import { FoundAnew } from "./found-anew.ts";
import { LeftoverLooks } from "./leftover-looks.ts";
import { OldDisks } from "./old-disks.ts";
import type { RecoveryEffect, RecoveryInput } from "./protocol.ts";
import { Reunion } from "./reunion.ts";

export interface RecoveryOptions {
  readonly self: NodeId;
  /**
   * Time for which most voters must be dead before recovery starts. Undefined disables automatic recovery.
   */
  readonly recoverAfterMs: number | undefined;
}

export class RecoveryMachine implements Machine<RecoveryInput, RecoveryEffect> {
  readonly #context = new RecoveryContext();
  readonly #foundAnew: FoundAnew;
  readonly #reunion: Reunion;
  readonly #oldDisks: OldDisks;
  readonly #looks: LeftoverLooks;

  constructor(options: RecoveryOptions, now: Instant) {
    const context = this.#context;
    const foundAnew = (this.#foundAnew = new FoundAnew(context, options, now));
    const reunion = (this.#reunion = new Reunion(context, foundAnew));
    this.#oldDisks = new OldDisks({ context, foundAnew, reunion });
    this.#looks = new LeftoverLooks({ context, foundAnew, reunion }, options.self);
  }

  step(input: RecoveryInput, now: Instant): readonly RecoveryEffect[] {
    this.#context.now = now;
    this.#take(input);
    return this.#context.takeEffects();
  }

  deadline(): Instant | undefined {
    const first = Math.min(this.#context.deadline(), this.#foundAnew.deadline() ?? Infinity);
    return first === Infinity ? undefined : first;
  }

  #take(input: RecoveryInput): void {
    switch (input.kind) {
      case "start":
        return this.#looks.rest();
      case "surveyed":
        return this.#looks.surveyed(input);
      case "fleet":
        return this.#foundAnew.fleetChanged(input);
      case "recover":
        return this.#foundAnew.byWord(input);
      case "deposed":
        return this.#reunion.meet(input.group, input.holding);
      case "elected":
        return this.#oldDisks.elected(input);
      case "overruled":
        return this.#oldDisks.overruled(input);
      case "outranked":
        return this.#oldDisks.outranked(input);
      case "answer":
      case "failed":
        return this.#context.hear(input);
      case "timeout":
        this.#foundAnew.tick();
        return this.#context.endPauses();
      default:
        return unreachable(input);
    }
  }
}
