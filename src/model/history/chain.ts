/**
 * The hash chain of a deployment's history. Each event has the hash of its predecessor, so any range of events
 * can be checked on its own. Users keep hashes for years: never change what is hashed.
 */
import type { HistoryEvent } from "../cohort/event.ts";
import { ok, refused, type Outcome } from "../outcome.ts";

/** Returns the SHA-256 of UTF-8 text in hex. Pure code receives this function, because it has no crypto. */
export type Sha256 = (text: string) => string;

/** An event's number and hash, which together identify the whole history up to that event. */
export interface Checkpoint {
  readonly number: number;
  readonly hash: string;
}

export type ChainedEvent = HistoryEvent & Checkpoint & { readonly previousHash: string };

/** The ways in which a deployment can outlive its history, so that a new chain starts. */
export const historyOrigins = ["directory-record", "backup"] as const;
export type HistoryOrigin = (typeof historyOrigins)[number];

/** The `previousHash` of a chain's first event. */
export const zeroHash = "0".repeat(32);

export function isChained(event: HistoryEvent): event is ChainedEvent {
  return event.number !== undefined && event.previousHash !== undefined && event.hash !== undefined;
}

/**
 * Returns the hashed fields as a JSON array. `index` is excluded because a recovery rewrites it, and `helps`
 * because it depends on the release.
 */
export function contentOf(event: HistoryEvent): string {
  const { deployment, epoch, atMs, kind, actor, by, node, replica, promise, cause, heardMs } = event;
  // A truncated cause can end in half a surrogate pair, which UTF-8 in a snapshot replaces.
  const fields = [deployment, epoch, atMs, kind, actor, by, node, replica, promise, cause, heardMs];
  return JSON.stringify(fields.map((field) => (typeof field === "string" ? field.toWellFormed() : field)));
}

export function hashOf(event: Omit<ChainedEvent, "hash">, sha256: Sha256): string {
  return sha256(`${event.previousHash} ${event.number} ${contentOf(event)}`).slice(0, zeroHash.length);
}

/** Returns the events as the continuation of the chain that ends at `head`. */
export function linked(head: Checkpoint, events: readonly HistoryEvent[], sha256: Sha256): ChainedEvent[] {
  let { hash } = head;
  return events.map((event, at) => {
    const next = { ...event, number: head.number + at + 1, previousHash: hash };
    hash = hashOf(next, sha256);
    return { ...next, hash };
  });
}

/**
 * Returns whether two different events with the same number may be the start of two logs of one lineage. If most
 * voters return with old disks, a new leader overwrites committed entries, and its election comes first.
 */
export function isForkAtElection(a: HistoryEvent, b: HistoryEvent): boolean {
  return a.atMs !== b.atMs && (a.kind === "steward" || b.kind === "steward");
}

export const forkAtElectionText = "the log forked at an election, as when most voters return with old disks";

export function formatCheckpoint({ number, hash }: Checkpoint): string {
  return `${number}:${hash}`;
}

/** The inverse of `formatCheckpoint`. */
export function checkpointOf(text: string): Checkpoint {
  const [number, hash = ""] = text.split(":");
  return { number: Number(number), hash };
}

export function parseCheckpoint(text: string): Outcome<Checkpoint, string> {
  const normalized = text.trim().toLowerCase();
  return /^[1-9]\d{0,14}:[\da-f]{32}$/.test(normalized)
    ? ok(checkpointOf(normalized))
    : refused("is not of the form NUMBER:HASH, with an event's number and its 32 hex digits");
}
