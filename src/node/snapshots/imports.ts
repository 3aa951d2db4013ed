/** The operations that wait for a job: imports, whose draft the job fills, and uploads, whose live files it reads. */
import { ProblemError } from "../../model/problems/problem.ts";
import type { DataRef, SnapshotRecord } from "../../model/storage/snapshot.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { SnapshotStore } from "../../ports/snapshot-store.ts";
import type { Work } from "./steps.ts";

export interface ImportsPorts {
  readonly clock: Clock;
  readonly snapshots: Pick<SnapshotStore, "finish" | "room">;
  readonly isMounted: (id: string) => boolean;
}

const pollMs = 100;
const idleMinutesMax = 30;

interface Offer {
  readonly of: DataRef;
  /** For an upload: the directory of each volume. */
  readonly directories?: ReadonlyMap<string, string>;
}

export class Imports {
  readonly #ports: ImportsPorts;
  readonly #open = new Map<string, Offer>();

  constructor(ports: ImportsPorts) {
    this.#ports = ports;
  }

  /** Returns the data of an import that a job may still write to. */
  dataOf(id: string): DataRef | undefined {
    return this.#open.get(id)?.of;
  }

  liveDirectoriesOf(id: string): ReadonlyMap<string, string> | undefined {
    return this.#open.get(id)?.directories;
  }

  /** The import ends once no job has it mounted. */
  finish(id: string): void {
    this.#open.delete(id);
  }

  async run(record: SnapshotRecord, bytes: number, work: Work): Promise<void> {
    await this.awaitJob({ of: record.of }, bytes, work);
    work.enter("syncing");
    await this.#ports.snapshots.finish(record);
  }

  /** Resolves when the job's creator has called `finish`. The job writes `bytes`. */
  async awaitJob(offer: Offer, bytes: number, work: Work): Promise<void> {
    const { clock, snapshots, isMounted } = this.#ports;
    const { id, signal } = work;
    this.#open.set(id, offer);
    work.enter(offer.directories === undefined ? "importing" : "uploading");
    try {
      let usedAt = clock.now();
      const roomBefore = await snapshots.room();
      while (this.#open.has(id) || isMounted(id)) {
        if (isMounted(id)) usedAt = clock.now();
        if (clock.now() > usedAt + idleMinutesMax * 60_000)
          throw new ProblemError({
            code: "conflict",
            message: `no job has used the operation for ${idleMinutesMax} minutes`,
          });
        // The progress is an estimate, because other programs write to the disk too.
        work.progress(Math.min(bytes, Math.max(0, roomBefore - (await snapshots.room()))));
        await pause(clock, pollMs, signal);
        signal.throwIfAborted();
      }
    } finally {
      this.#open.delete(id);
    }
  }
}
