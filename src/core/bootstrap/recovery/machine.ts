/**
 * State machine for quorum loss. It recovers deployments whose cohorts have lost most voters, merges lineages
 * when those voters return, and removes stale state. Each node runs one `RecoveryMachine`. Nothing is
 * persisted: after a restart, the periodic scans find any unfinished work.
 */
import { unreachable } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Instant, Machine } from "../../machine.ts";
import { RecoveryContext } from "./context.ts";
import { QuorumRecovery } from "./quorum-recovery.ts";
import { LeftoverScanner } from "./leftover-scanner.ts";
import { OutdatedStateHandler } from "./outdated-state.ts";
import type { RecoveryEffect, RecoveryInput } from "./protocol.ts";
import { LineageMerger } from "./lineage-merge.ts";

export interface RecoveryOptions {
  readonly self: NodeId;
  /**
   * Time for which a cohort must have lost its quorum before recovery starts. Undefined disables automatic
   * recovery.
   */
  readonly recoverAfterMs: number | undefined;
}

export class RecoveryMachine implements Machine<RecoveryInput, RecoveryEffect> {
  readonly #context = new RecoveryContext();
  readonly #quorumRecovery: QuorumRecovery;
  readonly #merger: LineageMerger;
  readonly #outdatedState: OutdatedStateHandler;
  readonly #scanner: LeftoverScanner;

  constructor(options: RecoveryOptions, now: Instant) {
    const context = this.#context;
    const quorumRecovery = (this.#quorumRecovery = new QuorumRecovery(context, options, now));
    const merger = (this.#merger = new LineageMerger(context, quorumRecovery, options.self));
    this.#outdatedState = new OutdatedStateHandler({ context, quorumRecovery, merger });
    this.#scanner = new LeftoverScanner({ context, quorumRecovery, merger }, options.self);
  }

  step(input: RecoveryInput, now: Instant): readonly RecoveryEffect[] {
    this.#context.now = now;
    this.#handle(input);
    return this.#context.takeEffects();
  }

  deadline(): Instant | undefined {
    const first = Math.min(this.#context.deadline(), this.#quorumRecovery.deadline() ?? Infinity);
    return first === Infinity ? undefined : first;
  }

  /** Whether an automatic recovery is due, and its first attempt has not ended. */
  get hasUntried(): boolean {
    return this.#quorumRecovery.hasUntried;
  }

  #handle(input: RecoveryInput): void {
    switch (input.kind) {
      case "start":
        return this.#scanner.start();
      case "surveyed":
        return this.#scanner.surveyed(input);
      case "fleet":
        return this.#quorumRecovery.fleetChanged(input);
      case "recover":
        return this.#quorumRecovery.recoverManually(input);
      case "forgotten":
        return this.#quorumRecovery.recoverIfForgotten(input);
      case "deposed":
        return this.#merger.merge(input.group, input.holding);
      case "elected":
        return this.#outdatedState.elected(input);
      case "overruled":
        return this.#outdatedState.overruled(input);
      case "outranked":
        return this.#outdatedState.outranked(input);
      case "answer":
      case "failed":
        return this.#context.receive(input);
      case "timeout":
        this.#quorumRecovery.tick();
        return this.#context.runDueTimers();
      default:
        return unreachable(input);
    }
  }
}
