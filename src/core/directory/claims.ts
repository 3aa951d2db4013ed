/**
 * Claims decide which node may publish the first directory record of an epoch, for a deployment or for the
 * location of a volume.
 *
 * Records merge without a quorum, and a fixed order picks the winner. If two concurrent creations were both
 * published, one would be acknowledged and then overwritten by the other. The node that received the create
 * request (the bootstrap node) therefore first sends a claim to the directory nodes. A directory node keeps a
 * claim in memory until the claim expires. A claim never turns into a record, so a claim that arrives late
 * does no harm.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { DirectoryOptions, ClaimOutcome } from "./protocol.ts";
import { creationOf, isChangedBy, refText, type DirectoryRecord, type RecordRef } from "./record.ts";

export interface ClaimResponse {
  readonly record: DirectoryRecord;
  readonly isPublished: boolean;
}

interface Reservation {
  readonly record: DirectoryRecord;
  readonly endsAt: Instant;
  /** True once a rival has been told of this reservation. */
  isContested: boolean;
}

interface PendingClaim {
  readonly requestId: number;
  readonly record: DirectoryRecord;
  readonly waitingFor: Set<NodeId>;
  /** Number of directory nodes queried, including this node if it is one. */
  readonly queriedCount: number;
  readonly responses: ClaimResponse[];
  endsAt: Instant;
}

/**
 * If a timeout is handled more than this long after its deadline, the process was paused, and responses may
 * still be queued.
 */
export const lateMs = 100;

/**
 * Maximum number of claims kept. Further claims are granted without being remembered, which is as safe as if
 * this directory node had not responded.
 */
const grantedMax = 4_096;

export class Claims {
  readonly #claimMs: number;
  readonly #waitMs: number;
  /** In order of expiry. */
  readonly #granted = new Map<string, Reservation>();
  readonly #pending = new Map<number, PendingClaim>();
  leewayMs = 0;

  constructor({ claimMs, getTimeoutMs }: Pick<DirectoryOptions, "claimMs" | "getTimeoutMs">) {
    this.#claimMs = claimMs;
    this.#waitMs = getTimeoutMs;
  }

  /** Handles a claim on a directory node. `held` is the local record with the same ref. */
  admit(record: DirectoryRecord, held: DirectoryRecord | undefined, now: Instant): ClaimResponse {
    if (held !== undefined && isTaken(record, held)) return { record: held, isPublished: true };
    const first = this.#granted.get(refText(record));
    const isValid = first !== undefined && first.endsAt > now;
    if (isValid && isRival(first.record, record)) {
      first.isContested = true;
      return { record: first.record, isPublished: false };
    }
    const isContested = isValid && first.isContested && isSameCreation(first.record, record);
    for (const [id, { endsAt }] of this.#granted) {
      if (endsAt > now) break;
      this.#granted.delete(id);
    }
    this.#granted.delete(refText(record));
    if (this.#granted.size < grantedMax)
      this.#granted.set(refText(record), { record, endsAt: now + this.#claimMs, isContested });
    return { record, isPublished: false };
  }

  /**
   * Releases a claim whose creation was abandoned. A contested reservation stays until it expires, because two
   * claimants that count different reservations could both win.
   */
  release(record: DirectoryRecord): void {
    const first = this.#granted.get(refText(record));
    if (first?.isContested === false && isSameCreation(first.record, record))
      this.#granted.delete(refText(record));
  }

  /**
   * Starts a claim on the bootstrap node. `own` is the local response, if this node is itself a directory
   * node for the key.
   */
  start(
    sequence: number,
    pending: Pick<PendingClaim, "requestId" | "record" | "waitingFor">,
    own: ClaimResponse | undefined,
    now: Instant,
  ): void {
    const responses = own === undefined ? [] : [own];
    const queriedCount = pending.waitingFor.size + responses.length;
    this.#pending.set(sequence, {
      ...pending,
      queriedCount,
      responses,
      endsAt: now + this.#waitMs + this.leewayMs,
    });
  }

  recordResponse(sequence: number, from: NodeId, response: ClaimResponse): void {
    const pending = this.#pending.get(sequence);
    if (pending === undefined || refText(response.record) !== refText(pending.record)) return;
    if (pending.waitingFor.delete(from)) pending.responses.push(response);
  }

  dropAbsentNodes(isPresent: (id: NodeId) => boolean): void {
    for (const { waitingFor } of this.#pending.values())
      for (const id of waitingFor) if (!isPresent(id)) waitingFor.delete(id);
  }

  deadline(): Instant {
    return Math.min(Infinity, ...[...this.#pending.values()].map(({ endsAt }) => endsAt));
  }

  /**
   * Removes and returns the outcomes of claims that have all responses or have timed out. `heldOf` looks up
   * the published record that this node has.
   */
  takeFinished(
    now: Instant,
    heldOf: (ref: RecordRef) => DirectoryRecord | undefined,
  ): readonly ClaimOutcome[] {
    const done: ClaimOutcome[] = [];
    for (const [sequence, pending] of this.#pending) {
      const { requestId, record: own, waitingFor, queriedCount, responses } = pending;
      if (waitingFor.size > 0 && now > pending.endsAt + lateMs)
        pending.endsAt = now + this.#waitMs + this.leewayMs;
      if (waitingFor.size > 0 && now < pending.endsAt) continue;
      this.#pending.delete(sequence);
      const held = heldOf(own);
      const news = held !== undefined && isTaken(own, held) ? [{ record: held, isPublished: true }] : [];
      const known = [...responses, ...news];
      const record = pickWinner(known) ?? own;
      const isPublished = known.some((response) => response.isPublished);
      const agreed = responses.filter((response) => isSameCreation(response.record, record)).length;
      done.push({ requestId, record, isCertain: agreed === queriedCount, isPublished });
    }
    return done;
  }
}

function isSameCreation(one: DirectoryRecord | undefined, record: DirectoryRecord): boolean {
  return one !== undefined && creationOf(one)?.lineage === creationOf(record)?.lineage;
}

function isRival(one: DirectoryRecord, record: DirectoryRecord): boolean {
  const epochOf = (of: DirectoryRecord): number => creationOf(of)?.epoch ?? 0;
  return !isSameCreation(one, record) && (epochOf(one) >= epochOf(record) || isChangedBy(record, one));
}

/**
 * Returns whether the published record `held` is from a rival creation, or from the same creation and already
 * published.
 */
function isTaken(record: DirectoryRecord, held: DirectoryRecord): boolean {
  return isSameCreation(held, record) || isRival(held, record);
}

/**
 * Picks the winning record. A published record wins, however few directory nodes have it. Among several
 * published records, the merge order decides. If none is published, the claim that arrived first at the most
 * directory nodes wins, and the merge order breaks ties.
 */
function pickWinner(responses: readonly ClaimResponse[]): DirectoryRecord | undefined {
  const published = responses.filter(({ isPublished }) => isPublished).map(({ record }) => record);
  if (published.length > 0) return published.toSorted(winnerFirst)[0];
  const candidates = responses.map(({ record }) => record);
  const votes = (one: DirectoryRecord): number =>
    candidates.filter((other) => isSameCreation(other, one)).length;
  return candidates.toSorted((a, b) => votes(b) - votes(a) || winnerFirst(a, b))[0];
}

function winnerFirst(a: DirectoryRecord, b: DirectoryRecord): number {
  return Number(isChangedBy(a, b)) - Number(isChangedBy(b, a));
}
