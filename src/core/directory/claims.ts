/**
 * Who may publish the first record of an epoch: the charter of a deployment, the home of a volume.
 * Records merge without a quorum and the lower founder wins, so two foundings at once must not both be published:
 * one would be acknowledged, and deposed by the other.
 * A founder asks the guardians first.
 * What they promise is kept in memory, ends by itself, and never becomes a record:
 * a claim that reaches a guardian late does no harm.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { DirectoryOptions } from "./protocol.ts";
import { foundingOf, isNews, refText, type DirectoryRecord, type RecordRef } from "./record.ts";

export interface ClaimAnswer {
  readonly record: DirectoryRecord;
  readonly isPublished: boolean;
}

export interface ClaimOutcome {
  readonly requestId: number;
  /** The one that may be published. */
  readonly record: DirectoryRecord;
  /** Every guardian has said so. */
  readonly isCertain: boolean;
}

interface Asked {
  readonly requestId: number;
  readonly record: DirectoryRecord;
  readonly waitingFor: Set<NodeId>;
  /** Guardians asked, this node included if it is one. */
  readonly askedOf: number;
  readonly answers: ClaimAnswer[];
  endsAt: Instant;
}

/** A step that comes later than this after its time is proof that this node stood still: what others said is still to be read. */
export const lateMs = 100;

/** Promises kept at a time; past it a founder is told that it is the first, as by a guardian that never answers. */
const keptMax = 4_096;

export class Claims {
  readonly #claimMs: number;
  readonly #waitMs: number;
  readonly #kept = new Map<string, { readonly record: DirectoryRecord; readonly endsAt: Instant }>();
  readonly #asked = new Map<number, Asked>();
  leewayMs = 0;

  constructor({ claimMs, getTimeoutMs }: Pick<DirectoryOptions, "claimMs" | "getTimeoutMs">) {
    this.#claimMs = claimMs;
    this.#waitMs = getTimeoutMs;
  }

  /** The guardian's half. `held` is what it has under the same ref. */
  admit(record: DirectoryRecord, held: DirectoryRecord | undefined, now: Instant): ClaimAnswer {
    if (held !== undefined && isTaken(record, held)) return { record: held, isPublished: true };
    const first = this.#kept.get(refText(record));
    if (first !== undefined && first.endsAt > now && isRival(first.record, record))
      return { record: first.record, isPublished: false };
    if (this.#kept.size >= keptMax)
      for (const [id, { endsAt }] of this.#kept) if (endsAt <= now) this.#kept.delete(id);
    if (this.#kept.size < keptMax) this.#kept.set(refText(record), { record, endsAt: now + this.#claimMs });
    return { record, isPublished: false };
  }

  /** The founding came to nothing. */
  release(record: DirectoryRecord): void {
    if (isSameFounding(this.#kept.get(refText(record))?.record, record)) this.#kept.delete(refText(record));
  }

  /** The founder's half: `own` is what this node says as a guardian, if it is one. */
  ask(
    sequence: number,
    asked: Pick<Asked, "requestId" | "record" | "waitingFor">,
    own: ClaimAnswer | undefined,
    now: Instant,
  ): void {
    const answers = own === undefined ? [] : [own];
    const askedOf = asked.waitingFor.size + answers.length;
    this.#asked.set(sequence, { ...asked, askedOf, answers, endsAt: now + this.#waitMs + this.leewayMs });
  }

  answered(sequence: number, from: NodeId, answer: ClaimAnswer): void {
    const asked = this.#asked.get(sequence);
    if (asked === undefined || refText(answer.record) !== refText(asked.record)) return;
    if (asked.waitingFor.delete(from)) asked.answers.push(answer);
  }

  forget(isPresent: (id: NodeId) => boolean): void {
    for (const { waitingFor } of this.#asked.values())
      for (const id of waitingFor) if (!isPresent(id)) waitingFor.delete(id);
  }

  deadline(): Instant {
    return Math.min(Infinity, ...[...this.#asked.values()].map(({ endsAt }) => endsAt));
  }

  /** Those that all have answered, or that have waited long enough. `heldOf`: what this node knows to be published by now. */
  take(now: Instant, heldOf: (ref: RecordRef) => DirectoryRecord | undefined): readonly ClaimOutcome[] {
    const done: ClaimOutcome[] = [];
    for (const [sequence, asked] of this.#asked) {
      const { requestId, record: own, waitingFor, askedOf, answers } = asked;
      if (waitingFor.size > 0 && now > asked.endsAt + lateMs)
        asked.endsAt = now + this.#waitMs + this.leewayMs;
      if (waitingFor.size > 0 && now < asked.endsAt) continue;
      this.#asked.delete(sequence);
      const held = heldOf(own);
      const news = held !== undefined && isTaken(own, held) ? [{ record: held, isPublished: true }] : [];
      const record = firstOf([...answers, ...news]) ?? own;
      const agreed = answers.filter((answer) => isSameFounding(answer.record, record)).length;
      done.push({ requestId, record, isCertain: agreed === askedOf });
    }
    return done;
  }
}

function isSameFounding(one: DirectoryRecord | undefined, record: DirectoryRecord): boolean {
  return one !== undefined && foundingOf(one)?.lineage === foundingOf(record)?.lineage;
}

function isRival(one: DirectoryRecord, record: DirectoryRecord): boolean {
  const epochOf = (of: DirectoryRecord): number => foundingOf(of)?.epoch ?? 0;
  return !isSameFounding(one, record) && (epochOf(one) >= epochOf(record) || isNews(record, one));
}

/** By another one, or by the same that somebody else has published. */
function isTaken(record: DirectoryRecord, held: DirectoryRecord): boolean {
  return isSameFounding(held, record) || isRival(held, record);
}

/**
 * What is published stays, and of several the one that merging leaves, however few guardians have it yet.
 * Else the one that came first at most guardians, and at a draw the one that merging would choose.
 */
function firstOf(answers: readonly ClaimAnswer[]): DirectoryRecord | undefined {
  const published = answers.filter(({ isPublished }) => isPublished).map(({ record }) => record);
  if (published.length > 0) return published.toSorted(winnerFirst)[0];
  const candidates = answers.map(({ record }) => record);
  const votes = (one: DirectoryRecord): number =>
    candidates.filter((other) => isSameFounding(other, one)).length;
  return candidates.toSorted((a, b) => votes(b) - votes(a) || winnerFirst(a, b))[0];
}

function winnerFirst(a: DirectoryRecord, b: DirectoryRecord): number {
  return Number(isNews(a, b)) - Number(isNews(b, a));
}
