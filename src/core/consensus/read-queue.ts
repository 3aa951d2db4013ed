import type { MemberId } from "./entry.ts";

/** A read that may be answered once the state machine has applied `index`. */
export interface ReadyRead {
  readonly context: string;
  readonly index: number;
}

interface PendingRead extends ReadyRead {
  readonly sequence: number;
}

/**
 * Reads that wait for a quorum to confirm leadership (ReadIndex, Raft dissertation 6.4). Each read has a
 * sequence number. Heartbeats carry the latest number and responses echo it, so one response confirms all
 * reads up to that number.
 */
export class ReadQueue {
  #sequence = 0;
  #early: string[] = [];
  #pending: PendingRead[] = [];
  readonly #acked = new Map<MemberId, number>();

  /** The latest pending sequence number, or 0 if no read is pending. */
  get newest(): number {
    return this.#pending.at(-1)?.sequence ?? 0;
  }

  get isWaiting(): boolean {
    return this.#pending.length + this.#early.length > 0;
  }

  /** Defers a read that arrived before the leader committed an entry in its own term. */
  postpone(context: string): void {
    this.#early.push(context);
  }

  takePostponed(): string[] {
    const contexts = this.#early;
    this.#early = [];
    return contexts;
  }

  add(context: string, index: number): void {
    this.#sequence++;
    this.#pending.push({ context, index, sequence: this.#sequence });
  }

  acknowledge(member: MemberId, sequence: number): void {
    this.#acked.set(member, Math.max(sequence, this.#acked.get(member) ?? 0));
  }

  acknowledged(member: MemberId): number {
    return this.#acked.get(member) ?? 0;
  }

  /** Removes and returns the reads up to `sequence`, which a quorum has confirmed, in arrival order. */
  takeUpTo(sequence: number): ReadyRead[] {
    const ready = this.#pending.filter((read) => read.sequence <= sequence);
    this.#pending = this.#pending.filter((read) => read.sequence > sequence);
    return ready.map(({ context, index }) => ({ context, index }));
  }

  /** Clears the queue and returns the contexts of the dropped reads. */
  clear(): string[] {
    const dropped = [...this.#pending.map((read) => read.context), ...this.#early];
    this.#early = [];
    this.#pending = [];
    this.#acked.clear();
    return dropped;
  }
}
