/** The snapshots of one member: when they are taken, which entry they stand for, and that they were sent. */
import type { CohortMachine } from "../../core/cohort/machine.ts";
import type { ConsensusInput } from "../../core/consensus/effect.ts";
import type { Entry, Snapshot } from "../../core/consensus/entry.ts";
import type { Message } from "../../core/consensus/message.ts";
import { snapshotDataOf } from "./log-form.ts";

export interface SnapshotsPorts {
  readonly consensusLane: { feed(input: ConsensusInput): void };
  readonly cohortLane: { feedWith(make: () => undefined): void };
  readonly cohort: Pick<CohortMachine, "state">;
}

export class Snapshots {
  readonly #ports: SnapshotsPorts;
  readonly #entriesPerSnapshot: number;
  /** Of the last entry that was handed to the cohort, whatever its kind. */
  #appliedIndex: number;
  #appliedSinceLast = 0;

  constructor(
    ports: SnapshotsPorts,
    options: { readonly entriesPerSnapshot: number; readonly appliedIndex: number },
  ) {
    this.#ports = ports;
    this.#entriesPerSnapshot = options.entriesPerSnapshot;
    this.#appliedIndex = options.appliedIndex;
  }

  /** These were handed to the cohort. */
  applied(entries: readonly Entry[]): void {
    this.#appliedIndex = entries.at(-1)?.index ?? this.#appliedIndex;
    this.#appliedSinceLast += entries.length;
    if (this.#appliedSinceLast >= this.#entriesPerSnapshot) this.take();
  }

  restored({ index }: Snapshot): void {
    this.#appliedIndex = index;
  }

  /**
   * The image is taken by the cohort's lane, after everything that was applied before this. It stands for changes
   * of members up to here too, which leave no mark in the state: a new learner waits for an image that knows it.
   */
  take(): void {
    const { consensusLane, cohortLane, cohort } = this.#ports;
    this.#appliedSinceLast = 0;
    const index = this.#appliedIndex;
    cohortLane.feedWith(() => {
      const { state } = cohort;
      if (state !== undefined)
        consensusLane.feed({ kind: "snapshot-taken", index, data: snapshotDataOf(state) });
      return undefined;
    });
  }

  /** A post tells nothing of its arrival: counting it as sent makes the leader ask the follower what it has. */
  sent(messages: readonly Message[]): void {
    for (const { kind, to } of messages)
      if (kind === "snapshot") this.#ports.consensusLane.feed({ kind: "snapshot-sent", peer: to, ok: true });
  }
}
