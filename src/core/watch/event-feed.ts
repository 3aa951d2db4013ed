/** How far one reader has come in each history. Lines are fetched from the members when the reader can take them. */
import type { DeploymentName } from "../../model/ids.ts";
import type { Bookmark, Excerpt } from "../../model/watch-reports.ts";
import type { EventLine } from "../../model/watch.ts";
import { advanced, bookmarkText, markOf, parseBookmark } from "./bookmark.ts";
import { lineageIn } from "./position.ts";
import type { Claim, HistoryRead, ReaderId, Wish } from "./protocol.ts";
import type { Subject } from "./subject.ts";

/** Histories that are fetched for one reader at a time. */
const readsMax = 16;

export class EventFeed {
  readonly #reader: ReaderId;
  readonly #wish: Wish;
  readonly #bookmarks = new Map<DeploymentName, Bookmark>();
  readonly due = new Set<DeploymentName>();
  /** No member has answered; tried again with the next beat. */
  readonly failed = new Set<DeploymentName>();
  readonly #reading = new Set<DeploymentName>();

  constructor(reader: ReaderId, wish: Wish, have: readonly (readonly [DeploymentName, string])[]) {
    this.#reader = reader;
    this.#wish = wish;
    for (const [name, version] of have) this.#bookmarks.set(name, parseBookmark(version));
  }

  has(name: DeploymentName): boolean {
    return this.#bookmarks.has(name);
  }

  isBusyWith(name: DeploymentName): boolean {
    return this.#reading.has(name);
  }

  /** `isFirst`: the reader has not been told `synced` yet. */
  reads(subjects: ReadonlyMap<DeploymentName, Subject>, isFirst: boolean): readonly HistoryRead[] {
    const reads: HistoryRead[] = [];
    for (const name of this.due) {
      if (this.#reading.size >= readsMax) break;
      if (this.#reading.has(name)) continue;
      this.due.delete(name);
      const bookmark = this.#bookmarks.get(name) ?? [];
      const claim = unreadClaim(subjects.get(name)?.claims ?? [], bookmark);
      if (claim === undefined) {
        this.failed.delete(name);
        continue;
      }
      this.#reading.add(name);
      const begins = isFirst && markOf(bookmark, lineageIn(claim.report.group)) === undefined;
      const tail = begins ? this.#tailOf(name, claim) : undefined;
      reads.push({ reader: this.#reader, name, claim, bookmark, tail });
    }
    return reads;
  }

  /** W5 */
  took(read: HistoryRead, excerpt: Excerpt | undefined, claims: readonly Claim[]): readonly EventLine[] {
    const { name: event } = read;
    this.#reading.delete(event);
    if (excerpt === undefined || excerpt.lines.length + excerpt.passed.length === 0) {
      this.failed.add(event);
      return [];
    }
    this.failed.delete(event);
    this.due.add(event);
    const lines: EventLine[] = [];
    const last = read.bookmark.at(-1);
    const isStillTold = claims.some(({ report }) => lineageIn(report.group) === last?.lineage);
    const lacksEnd = !excerpt.isRelated && last?.isEnd === false && !isStillTold;
    if (excerpt.hasGap || lacksEnd) lines.push({ event, missed: true });
    let bookmark = excerpt.passed.reduce(advanced, read.bookmark);
    if (excerpt.lines.length === 0) lines.push({ event, version: bookmarkText(bookmark) });
    for (const { mark, event: is } of excerpt.lines) {
      bookmark = advanced(bookmark, mark);
      lines.push({ event, version: bookmarkText(bookmark), is });
    }
    this.#bookmarks.set(event, bookmark);
    return lines;
  }

  /** The deployment is deleted, and no member is left to tell of it. */
  ended(event: DeploymentName, { wasReported }: Subject): readonly EventLine[] {
    const bookmark = this.#bookmarks.get(event);
    // A slow reader may not have come to the history at all.
    const lacksEnd = bookmark === undefined ? wasReported && this.due.has(event) : !bookmark.at(-1)?.isEnd;
    this.#bookmarks.delete(event);
    this.due.delete(event);
    this.failed.delete(event);
    const gone = { event, gone: true } as const;
    if (lacksEnd) return [{ event, missed: true }, gone];
    return bookmark === undefined ? [] : [gone];
  }

  /** A reader that begins has missed nothing, and does not care for what was deleted before. */
  #tailOf(name: DeploymentName, { report }: Claim): number | undefined {
    const { have, tail } = this.#wish;
    if (have.event !== undefined) return Object.hasOwn(have.event, name) ? undefined : tail;
    return report.is.status === "deleted" ? 0 : (tail ?? Number.MAX_SAFE_INTEGER);
  }
}

/** Of the oldest lineage with lines that the reader lacks, the member that has most. */
function unreadClaim(claims: readonly Claim[], bookmark: Bookmark): Claim | undefined {
  const unread = claims.filter(
    ({ report }) => report.historyCount > (markOf(bookmark, lineageIn(report.group))?.count ?? 0),
  );
  return unread.findLast(({ report }) => report.group === unread[0]?.report.group);
}
