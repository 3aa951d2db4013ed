/** Raft snapshots of one member: when to take them, which index they cover, and reporting them as sent. */
import type { CohortMachine } from "../../../core/cohort/machine.ts";
import type { ConsensusInput } from "../../../core/consensus/effect.ts";
import type { Entry, Snapshot } from "../../../core/consensus/entry.ts";
import type { Message } from "../../../core/consensus/message.ts";
import { snapshotDataOf } from "./log-encoding.ts";

export interface SnapshotsPorts {
  readonly consensusLane: { feed(input: ConsensusInput): void };
  readonly cohortLane: { feedWith(make: () => undefined): void };
  readonly cohort: Pick<CohortMachine, "state">;
}

/**
 * A cohort with a document or own configs discards its whole log at this size. Each change logs all their
 * content, so a limit on the number of entries alone would allow gigabytes.
 */
const contentLogBytesMax = 256 * 1024;

export class Snapshots {
  readonly #ports: SnapshotsPorts;
  readonly #entriesPerSnapshot: number;
  /** Index of the last log entry that Raft has applied, including entries that carry no cohort command. */
  #appliedIndex: number;
  #appliedSinceLast = 0;
  /** Bytes applied since the whole log was last discarded. */
  #appliedBytes = 0;

  constructor(
    ports: SnapshotsPorts,
    options: { readonly entriesPerSnapshot: number; readonly appliedIndex: number },
  ) {
    this.#ports = ports;
    this.#entriesPerSnapshot = options.entriesPerSnapshot;
    this.#appliedIndex = options.appliedIndex;
  }

  /** Records that Raft has applied `entries`, and takes a snapshot if one is due. */
  applied(entries: readonly Entry[]): void {
    this.#appliedIndex = entries.at(-1)?.index ?? this.#appliedIndex;
    this.#appliedSinceLast += entries.length;
    for (const entry of entries) this.#appliedBytes += "data" in entry ? entry.data.byteLength : 0;
    const { document, ownConfigs } = this.#ports.cohort.state?.spec.template ?? {};
    if ((document ?? ownConfigs) !== undefined && this.#appliedBytes >= contentLogBytesMax) {
      this.#appliedBytes = 0;
      this.take(0);
    } else if (this.#appliedSinceLast >= this.#entriesPerSnapshot) this.take();
  }

  restored({ index }: Snapshot): void {
    this.#appliedIndex = index;
  }

  /**
   * Takes a snapshot once the cohort state machine has processed all entries passed to it so far. The
   * snapshot's index also covers Raft configuration changes, which do not alter the cohort's state: a new
   * learner needs a snapshot whose configuration includes that learner.
   */
  take(tailEntries?: number): void {
    const { consensusLane, cohortLane, cohort } = this.#ports;
    this.#appliedSinceLast = 0;
    const index = this.#appliedIndex;
    cohortLane.feedWith(() => {
      const { state } = cohort;
      if (state !== undefined)
        consensusLane.feed({ kind: "snapshot-taken", index, data: snapshotDataOf(state), tailEntries });
      return undefined;
    });
  }

  /**
   * Reports each snapshot among `messages` to Raft as delivered, although the transport gives no
   * acknowledgement. The report makes the leader probe the follower, and so learn whether the snapshot
   * arrived.
   */
  sent(messages: readonly Message[]): void {
    for (const { kind, to } of messages)
      if (kind === "snapshot") this.#ports.consensusLane.feed({ kind: "snapshot-sent", peer: to, ok: true });
  }
}
