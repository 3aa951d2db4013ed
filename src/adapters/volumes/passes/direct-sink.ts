/** Connects the sender of a volume copy to a receiver in the same process. */
import type { PassRecord, RecordSink } from "./records.ts";
import type { TreeReceiver } from "./tree-receiver.ts";

/** A pass has `read` the whole volume before it syncs the copy. `bytes` counts all passes. */
type Report = (report: { readonly stage: "copying" | "read" | "synced"; readonly bytes: number }) => void;

const reportEveryBytes = 4 * 1024 * 1024;
const noData = new Uint8Array();

export class DirectSink implements RecordSink {
  readonly #receiver: TreeReceiver;
  readonly #report: Report;
  #bytes = 0;
  #reportedBytes = 0;
  sentBytes = 0;
  records = 0;

  constructor(receiver: TreeReceiver, report: Report) {
    this.#receiver = receiver;
    this.#report = report;
  }

  put(record: PassRecord, data: Uint8Array = noData): void {
    this.records += 1;
    if (record.op === "end") this.#report({ stage: "read", bytes: this.#bytes });
    this.#receiver.take(record, data);
    this.#count(data.length);
  }

  reflink(fd: number, allocatedBytes: number): boolean {
    const isLinked = this.#receiver.reflink(fd);
    if (isLinked) this.#count(allocatedBytes);
    return isLinked;
  }

  flush(): void {
    this.#report({ stage: "synced", bytes: this.#bytes });
  }

  #count(bytes: number): void {
    this.sentBytes += bytes;
    this.#bytes += bytes;
    if (this.#bytes - this.#reportedBytes < reportEveryBytes) return;
    this.#reportedBytes = this.#bytes;
    this.#report({ stage: "copying", bytes: this.#bytes });
  }
}
