/**
 * One watch client's position in each deployment's event history. Events are fetched from cohort members only
 * when the client can accept more messages.
 */
import type { DeploymentName } from "../../model/ids.ts";
import type { Bookmark, Excerpt } from "../../model/watch/status-update.ts";
import type { EventLine } from "../../model/watch/stream.ts";
import { advanced, bookmarkText, markOf, parseBookmark } from "./bookmark.ts";
import { lineageIn } from "./position.ts";
import type { MemberUpdate, HistoryRead, ReaderId, WatchSubscription } from "./protocol.ts";
import type { WatchedDeployment } from "./watched-deployment.ts";

/** Maximum number of concurrent history fetches per watch client. */
const readsMax = 16;

export class EventFeed {
  readonly #reader: ReaderId;
  readonly #request: WatchSubscription;
  readonly #bookmarks = new Map<DeploymentName, Bookmark>();
  readonly due = new Set<DeploymentName>();
  /**
   * Deployments whose history fetch got no usable response from a cohort member. The fetches are retried at
   * the next heartbeat of the watch stream.
   */
  readonly failed = new Set<DeploymentName>();
  readonly #reading = new Set<DeploymentName>();

  constructor(
    reader: ReaderId,
    request: WatchSubscription,
    have: readonly (readonly [DeploymentName, string])[],
  ) {
    this.#reader = reader;
    this.#request = request;
    for (const [name, version] of have) this.#bookmarks.set(name, parseBookmark(version));
  }

  has(name: DeploymentName): boolean {
    return this.#bookmarks.has(name);
  }

  isBusyWith(name: DeploymentName): boolean {
    return this.#reading.has(name);
  }

  /**
   * Starts and returns the fetches that are due. `isFirst` means that the client has not received the
   * `synced` message yet.
   */
  reads(subjects: ReadonlyMap<DeploymentName, WatchedDeployment>, isFirst: boolean): readonly HistoryRead[] {
    const reads: HistoryRead[] = [];
    for (const name of this.due) {
      if (this.#reading.size >= readsMax) break;
      if (this.#reading.has(name)) continue;
      this.due.delete(name);
      const bookmark = this.#bookmarks.get(name) ?? [];
      const memberUpdate = unreadUpdate(subjects.get(name)?.updates ?? [], bookmark);
      if (memberUpdate === undefined) {
        this.failed.delete(name);
        continue;
      }
      this.#reading.add(name);
      const begins = isFirst && markOf(bookmark, lineageIn(memberUpdate.statusUpdate.group)) === undefined;
      const tail = begins ? this.#tailOf(name, memberUpdate) : undefined;
      reads.push({ reader: this.#reader, name, memberUpdate, bookmark, tail });
    }
    return reads;
  }

  /**
   * Applies the result of a history fetch, and returns the messages to send. Any gap in the events is
   * reported as `missed` (invariant W5 in docs/internals/protocols/watch.md).
   */
  applyExcerpt(
    read: HistoryRead,
    excerpt: Excerpt | undefined,
    memberUpdates: readonly MemberUpdate[],
  ): readonly EventLine[] {
    const { name: event } = read;
    this.#reading.delete(event);
    if (excerpt === undefined || excerpt.lines.length + excerpt.passed.length === 0) {
      const isLacked = excerpt === undefined || hasMore(read.memberUpdate, read.bookmark);
      if (isLacked) this.failed.add(event);
      else this.failed.delete(event);
      return [];
    }
    this.failed.delete(event);
    this.due.add(event);
    const lines: EventLine[] = [];
    const last = read.bookmark.at(-1);
    const isStillReported = memberUpdates.some(
      ({ statusUpdate }) => lineageIn(statusUpdate.group) === last?.lineage,
    );
    const lacksEnd = !excerpt.isRelated && last?.isEnd === false && !isStillReported;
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

  /**
   * Returns the final messages for a deleted deployment that has no cohort member left to serve its history.
   */
  ended(event: DeploymentName, { wasSighted }: WatchedDeployment): readonly EventLine[] {
    const bookmark = this.#bookmarks.get(event);
    // A client has no bookmark if it was too slow to receive any event of this deployment.
    const lacksEnd = bookmark === undefined ? wasSighted && this.due.has(event) : !bookmark.at(-1)?.isEnd;
    this.#bookmarks.delete(event);
    this.due.delete(event);
    this.failed.delete(event);
    const gone = { event, gone: true } as const;
    if (lacksEnd) return [{ event, missed: true }, gone];
    return bookmark === undefined ? [] : [gone];
  }

  /**
   * Returns how many of the latest events a history's first fetch requests. A client that is not resuming
   * gets no events of deployments that were already deleted.
   */
  #tailOf(name: DeploymentName, { statusUpdate }: MemberUpdate): number | undefined {
    const { have, tail } = this.#request;
    if (have.event !== undefined) return Object.hasOwn(have.event, name) ? undefined : tail;
    return statusUpdate.is.status === "deleted" ? 0 : (tail ?? Number.MAX_SAFE_INTEGER);
  }
}

function hasMore({ statusUpdate }: MemberUpdate, bookmark: Bookmark): boolean {
  return statusUpdate.historyCount > (markOf(bookmark, lineageIn(statusUpdate.group))?.count ?? 0);
}

/**
 * Returns the cohort member to fetch from: within the oldest lineage that has unread events, the member with
 * the most events.
 */
function unreadUpdate(memberUpdates: readonly MemberUpdate[], bookmark: Bookmark): MemberUpdate | undefined {
  const unread = memberUpdates.filter((one) => hasMore(one, bookmark));
  return (
    unread.findLast(({ statusUpdate }) => statusUpdate.group === unread[0]?.statusUpdate.group) ??
    // If no lineage has unread events, check a lineage whose mark has a `trail`. The client received that
    // lineage's events from a recovered successor, and the lineage's own events may differ.
    memberUpdates.findLast(
      ({ statusUpdate }) => markOf(bookmark, lineageIn(statusUpdate.group))?.trail !== undefined,
    )
  );
}
