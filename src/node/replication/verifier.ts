/** Compares the two copies of a mounted volume, on request, at the interval of `verifyEvery`, and before a move. */
import type { Instant } from "../../core/machine.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { errorMessage } from "../../model/error-message.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import type { CopiesResponse } from "../../model/storage/replication.ts";
import {
  differingFilesMax,
  verifyEveryMsDefault,
  verifyOff,
  type CopiesDifference,
} from "../../model/storage/verification.ts";
import { pause } from "../../ports/clock.ts";
import { pageBytes, type CopyId } from "../../ports/replicated-disks.ts";
import type { Link } from "./link.ts";
import { copyIdOf, type LocalCopies } from "./local-copies.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { errorLengthMax } from "./secondary.ts";

type Result = { readonly difference?: CopiesDifference } | { readonly error: string };

/** The longest wait for the first comparison, and for the next one after an error. */
const retryMs = 3_600_000;
/** A page differs only if it has the same two contents in this many reads, which a page in use does not. */
const confirmations = 8;
/** A scheduled comparison pauses this many times as long as it reads. */
const pauseFactor = 3;
/** Attempts at one range, which outlast a restart of the secondary's agent. */
const attempts = 5;
const attemptPauseMs = 5_000;
const namedPagesMax = 256;
const pathLengthMax = 200;

export class Verifier {
  readonly #ports: ReplicationPorts;
  readonly #copies: LocalCopies;
  readonly #terms: PromiseTerms;
  readonly #id: CopyId;
  readonly #mountedAt: Instant;
  /** When the last comparison ended, if that was during this mount. */
  #endedAt: Instant | undefined;
  #response: CopiesResponse | undefined;
  #link: Link | undefined;
  #isRunning = false;
  /** The round in which the leader chose a replacement for the second copy. */
  #moveRound: number | undefined;

  constructor(ports: ReplicationPorts, copies: LocalCopies, terms: PromiseTerms) {
    this.#copies = copies;
    this.#ports = ports;
    this.#terms = terms;
    this.#id = copyIdOf(terms);
    this.#mountedAt = ports.clock.now();
  }

  /** Only the resync of a clean start precedes the first response, and that log has kept the copy current. */
  get isLogNew(): boolean {
    return this.#response !== undefined && this.#response.copies?.verification?.endedMs === undefined;
  }

  /** Takes the link while both copies are current, and the leader's response if there is a new one. */
  update(link: Link | undefined, response?: CopiesResponse): void {
    this.#link = link;
    const [before, after] = [this.#response, response].map((one) => one?.copies?.verification?.endedMs);
    if (this.#response !== undefined && after !== undefined && after !== before)
      this.#endedAt = this.#ports.clock.now();
    this.#response = response ?? this.#response;
    if (link === undefined || response === undefined || this.#isRunning || !this.#isDue(response)) return;
    this.#isRunning = true;
    void this.#verify(link, response).finally(() => (this.#isRunning = false));
  }

  /** Returns whether a move of the second copy awaits a comparison, because that copy may be the only intact one. */
  awaitsVerification({ copies, verifyEveryMs }: CopiesResponse): boolean {
    const { current = [], secondary, verification: { round = 0, isRequested = false } = {} } = copies ?? {};
    const isMoving = current.length > 1 && secondary !== undefined && !current.includes(secondary);
    const compares = isMoving && verifyEveryMs !== verifyOff;
    this.#moveRound = compares ? (this.#moveRound ?? round) : undefined;
    return compares && (round === this.#moveRound || isRequested);
  }

  /** Returns whether the log knows that the copy on this link's node differs from another one. */
  hasDifference({ node }: Link): boolean {
    return this.#response?.copies?.difference?.nodes.includes(node) === true;
  }

  /** Records a difference that a resync has found, unless the log has one. Returns whether the log has it. */
  async reportDifference(link: Link, difference: CopiesDifference): Promise<boolean> {
    const isNew = this.#response?.copies?.difference === undefined;
    const { isHolder, copies } = (isNew ? await this.#report(link, { difference }) : this.#response) ?? {};
    return isHolder === true && copies?.difference?.nodes.join() === difference.nodes.join();
  }

  get #round(): number {
    return this.#response?.copies?.verification?.round ?? 0;
  }

  /** True while a user or a move waits for the result. */
  get #isAwaited(): boolean {
    return this.#response?.copies?.verification?.isRequested === true || this.#round === this.#moveRound;
  }

  #isDue({ isHolder, copies, verifyEveryMs = verifyEveryMsDefault }: CopiesResponse): boolean {
    const { endedMs, error } = copies?.verification ?? {};
    const waitMs =
      endedMs === undefined || error !== undefined ? Math.min(verifyEveryMs, retryMs) : verifyEveryMs;
    const isScheduled = verifyEveryMs !== verifyOff && this.#msSince(endedMs) >= waitMs;
    return isHolder && (this.#isAwaited || isScheduled);
  }

  /** Returns the time since the last comparison, or without one, since the mount. */
  #msSince(endedMs: number | undefined): number {
    const { clock } = this.#ports;
    if (endedMs === undefined) return clock.now() - this.#mountedAt;
    if (this.#endedAt !== undefined) return clock.now() - this.#endedAt;
    // A leader's clock wrote the timestamp. One from the future says nothing, and must not postpone a comparison.
    return Math.max(Math.abs(clock.wallMs() - endedMs), clock.now() - this.#mountedAt);
  }

  async #verify(link: Link, response: CopiesResponse): Promise<void> {
    const [round, moveRound] = [this.#round, this.#moveRound];
    // A move needs a comparison from the start of the image.
    const isWanted = (): boolean =>
      this.#link === link && this.#round === round && this.#moveRound === moveRound;
    const result = await this.#compare(link, response, isWanted).catch((error: unknown) => ({
      error: errorMessage(error).slice(0, errorLengthMax),
    }));
    if (isWanted() && !("error" in result)) await this.#store(link, result.difference);
    while (isWanted() && (await this.#report(link, result)) === undefined)
      await pause(this.#ports.clock, attemptPauseMs);
  }

  /** Keeps the result beside the copy. A disk that refuses the write must not keep the result from the log. */
  async #store({ node }: Link, difference: CopiesDifference | undefined): Promise<void> {
    const copies = this.#copies;
    const store = async (): Promise<void> => {
      const { difference: before } = (await copies.get(this.#id)).metadata;
      if (before?.nodes.includes(node) ?? difference !== undefined)
        await copies.update(this.#id, { difference });
    };
    await copies.locked(this.#id, store).catch(() => {});
  }

  async #compare(link: Link, { storageBytes }: CopiesResponse, isWanted: () => boolean): Promise<Result> {
    const { clock, disks, peers } = this.#ports;
    const endBytes = Math.max(storageBytes, (await this.#copies.get(this.#id)).sizeBytes);
    const named: number[] = [];
    let bytes = 0;
    for (let offset = 0; offset < endBytes && isWanted();) {
      const begunAt = clock.now();
      const { offsets, next } = await this.#withRetries(() => this.#compareRange(link, offset), isWanted);
      const inside = offsets.filter((one) => one < endBytes);
      bytes += inside.length * pageBytes;
      named.push(...inside.slice(0, namedPagesMax - named.length));
      offset = next;
      if (!this.#isAwaited) await pause(clock, pauseFactor * (clock.now() - begunAt));
    }
    if (bytes === 0) return {};
    const paths = await disks.filesAt(this.#id, named).catch(() => []);
    const files = paths
      .slice(0, differingFilesMax)
      .map((path) => withoutControlChars(path).slice(0, pathLengthMax));
    return { difference: { kind: "blocks", nodes: [peers.self, link.node], bytes, files } };
  }

  async #compareRange(
    link: Link,
    offset: number,
  ): Promise<{ readonly offsets: readonly number[]; readonly next: number }> {
    const first = await link.mismatches(offset);
    let suspects = [...first.pages];
    let next = first.next ?? Infinity;
    for (let reads = 1; reads < confirmations && suspects.length > 0; reads++) {
      // A write that has reached only one copy would stay the same mismatch for as long as the link is slow.
      await this.#ports.disks.drain(this.#id);
      const again = await link.mismatches(offset);
      suspects = suspects.filter(([page, contents]) => again.pages.get(page) === contents);
      // A range has a fixed amount of data, so new data shortens it.
      next = Math.min(next, again.next ?? Infinity);
    }
    return { offsets: suspects.map(([page]) => page), next };
  }

  async #withRetries<T>(operation: () => Promise<T>, isWanted: () => boolean): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await operation();
      } catch (error) {
        if (attempt === attempts || !isWanted()) throw error;
        await pause(this.#ports.clock, attemptPauseMs);
      }
    }
  }

  /** Returns undefined if no leader has responded. */
  #report({ node, generation: basis }: Link, result: Result): Promise<CopiesResponse | undefined> {
    const request = { kind: "verified", basis, node, round: this.#round, ...result } as const;
    return this.#ports.request(this.#terms.id, request);
  }
}
