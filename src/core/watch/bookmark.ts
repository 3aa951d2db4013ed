/**
 * Bookmarks: a watch client's resume position in a deployment's event history, and the selection of the
 * events after that position.
 *
 * A cohort numbers its events from 1. A lineage that is created by recovery after quorum loss inherits the
 * previous lineage's events and continues their numbering. A lineage and an event number therefore identify
 * the same event on every cohort member. A bookmark holds one such pair, called a mark, for each lineage.
 *
 * The last inherited events may come from log entries that the previous lineage never commits. The mark of an
 * inherited event therefore also has checksums of the latest events (`trail`). A member of the previous
 * lineage uses the checksums to find where the two histories diverged.
 */
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { Bookmark, Excerpt, LineId } from "../../model/watch/status-update.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

/**
 * Maximum number of lineages in a bookmark. The limit exceeds the number of ancestor lineages that a cohort
 * remembers.
 */
const marksMax = 12;
/** Maximum number of events returned by one history fetch. */
const excerptMax = 200;
/** Maximum number of event checksums in a mark's `trail`. Each checksum takes `digits` hex digits. */
const trailMax = 8;
const digits = 4;

/** The part of an event history that a cohort member retains. */
export interface KeptHistory {
  /** The cohort's ancestor lineages, oldest first, followed by the cohort's own lineage. */
  readonly lineages: readonly string[];
  readonly lines: readonly HistoryEvent[];
  /** The sequence number of the last event. */
  readonly count: number;
  readonly declaredMs: number;
  /** True if the deployment is deleted, so no more events follow. */
  readonly isEnded: boolean;
}

export function markOf(bookmark: Bookmark, lineage: string): LineId | undefined {
  return bookmark.find((mark) => mark.lineage === lineage);
}

export function advanced(bookmark: Bookmark, to: LineId): Bookmark {
  if (markOf(bookmark, to.lineage) === undefined) return [...bookmark, to].slice(-marksMax);
  return bookmark.map((mark) => (mark.lineage === to.lineage ? to : mark));
}

export function bookmarkText(bookmark: Bookmark): string {
  const parts = bookmark.map(({ lineage, count, isEnd, trail }) => [
    lineage,
    count,
    (isEnd ? "end" : trail) ?? [],
  ]);
  return parts.map((part) => part.flat().join(".")).join("-");
}

/** Parses a bookmark. Returns an empty bookmark if the text is malformed. */
export function parseBookmark(text: string): Bookmark {
  const marks: LineId[] = [];
  for (const part of text.split("-")) {
    const [, lineage, count, end, trail] =
      /^([0-9a-f]{8})\.(\d{1,15})(?:\.(end)|\.((?:[0-9a-f]{4}){1,8}))?$/.exec(part) ?? [];
    if (lineage === undefined) return [];
    marks.push({
      lineage,
      count: Number(count),
      isEnd: end !== undefined,
      ...omitUndefined({ trail }),
    });
  }
  return marks.slice(-marksMax);
}

/**
 * Returns the events after a bookmark. With `tail`, returns only the last `tail` events, and `hasGap` is
 * false.
 */
export function excerptOf(kept: KeptHistory, bookmark: Bookmark, tail: number | undefined): Excerpt {
  const { lineages } = kept;
  const all = marked(kept);
  const reached = lineages.map((lineage) => reachedIn(all, markOf(bookmark, lineage)));
  const isRead = (lineage: string, number: number): boolean =>
    reached.slice(lineages.indexOf(lineage)).some(({ count }) => count >= number);
  const unread = all
    .slice(all.findLastIndex(({ mark }) => isRead(mark.lineage, mark.count)) + 1)
    .map((line) => withReceivedTrail(line, markOf(bookmark, line.mark.lineage)));
  const from = tail === undefined ? 0 : Math.max(0, unread.length - tail);
  return {
    passed: unread.slice(0, from).reduce<Bookmark>((marks, { mark }) => advanced(marks, mark), []),
    lines: unread.slice(from, from + excerptMax),
    hasGap: tail === undefined && followsGap(unread[0]),
    isRelated: lineages.some((lineage) => markOf(bookmark, lineage) !== undefined),
  };

  function followsGap(first: Line | undefined): boolean {
    if (first === undefined) return false;
    const own = lineages.indexOf(first.mark.lineage);
    if (reached[own]?.isGuess === true) return true;
    // If `first` starts a recovered lineage, the preceding event belongs to the previous lineage.
    const isCreationEvent = first.event.kind === "founded" || isRecoveryLine(first.event, kept);
    const before = lineages[isCreationEvent ? Math.max(0, own - 1) : own] ?? "";
    return first.mark.count === all[0]?.mark.count && !isRead(before, first.mark.count - 1);
  }
}

type Line = Excerpt["lines"][number];

/**
 * Drops the checksums of events that the client has from their own lineage. This lineage may have inherited
 * other events with the same numbers, and their checksums would make the client read its events again.
 */
function withReceivedTrail({ event, mark }: Line, before: LineId | undefined): Line {
  if (mark.trail === undefined || before === undefined) return { event, mark };
  const length = (mark.count - before.count) * digits + (before.trail?.length ?? 0);
  return { event, mark: { ...mark, trail: mark.trail.slice(0, length) } };
}

/**
 * Returns the highest event number up to which the client's history matches `all`. `isGuess` means that even
 * the oldest checksum in the client's mark differs, so the histories may have diverged earlier.
 */
function reachedIn(all: readonly Line[], mark: LineId | undefined): { count: number; isGuess: boolean } {
  const { lineage, count = 0, trail = "" } = mark ?? {};
  const other = all.find(({ event, mark: own }) => {
    const at = (count - own.count) * digits;
    return own.lineage === lineage && at >= 0 && at < trail.length && !trail.startsWith(digestOf(event), at);
  });
  if (other === undefined) return { count, isGuess: false };
  return { count: other.mark.count - 1, isGuess: other.mark.count === count - trailMax + 1 };
}

/**
 * Returns whether a recovery wrote this event ahead of the new lineage's `founded` event, to record an
 * adopted replica or a spec taken from the cohort record. Such events have the timestamp `declaredMs`. The
 * original creation events have the same timestamp, and are excluded by their kind.
 */
function isRecoveryLine({ atMs, kind, actor }: HistoryEvent, { declaredMs }: KeptHistory): boolean {
  const isFirst = (kind === "declared" && actor === "user") || kind === "steward" || kind === "awarded";
  return atMs === declaredMs && !isFirst;
}

/**
 * Assigns each event its mark (lineage and number). Every lineage except the first begins with the events
 * written by the recovery, followed by a `founded` event.
 */
function marked(kept: KeptHistory): readonly Line[] {
  const { lineages, lines, count, isEnded } = kept;
  const beginnings = lines.flatMap(({ kind }, place) =>
    kind === "founded"
      ? lines.slice(0, place).findLastIndex((event) => !isRecoveryLine(event, kept)) + 1
      : [],
  );
  let trail = "";
  return lines.map((event, place) => {
    const at = lineages.length - 1 - beginnings.filter((beginning) => beginning > place).length;
    const number = count - lines.length + place + 1;
    const mark = {
      lineage: lineages[Math.max(0, at)] ?? "",
      count: number,
      isEnd: isEnded && number === count,
    };
    if (at >= lineages.length - 1) return { event, mark };
    trail = (digestOf(event) + trail).slice(0, trailMax * digits);
    return { event, mark: { ...mark, trail } };
  });
}

/** Returns a checksum of the event fields that a recovery does not change. */
function digestOf({ atMs, kind, node, promise }: HistoryEvent): string {
  const text = [atMs, kind, node, promise].join();
  let sum = 0;
  for (let at = 0; at < text.length; at++) sum = (sum * 257 + text.charCodeAt(at)) % 65_521;
  return sum.toString(16).padStart(digits, "0");
}
