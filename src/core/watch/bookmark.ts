/**
 * How far a reader has come in a history, and what it is told next.
 *
 * A cohort numbers its lines from 1, and one that is founded anew counts on from the lines that it inherits. So a lineage and a
 * number name one line for ever, on every member, and a bookmark has the highest number of each lineage.
 */
import type { HistoryEvent } from "../../model/event.ts";
import type { Bookmark, Excerpt, LineId } from "../../model/bulletin.ts";

/** More than a cohort remembers of its ancestors. */
export const marksMax = 12;
/** Lines of one excerpt. */
export const excerptMax = 200;

/** What a member keeps of a history. */
export interface KeptHistory {
  /** Its ancestors, the oldest first, and then itself. */
  readonly lineages: readonly string[];
  readonly lines: readonly HistoryEvent[];
  /** The number of the last line. */
  readonly count: number;
  /** The deployment is deleted, and no line follows. */
  readonly isEnded: boolean;
}

export function markOf(bookmark: Bookmark, lineage: string): LineId | undefined {
  return bookmark.find((mark) => mark.lineage === lineage);
}

export function advanced(bookmark: Bookmark, to: LineId): Bookmark {
  if (markOf(bookmark, to.lineage) === undefined) return [...bookmark, to].slice(-marksMax);
  return bookmark.map((mark) => (mark.lineage === to.lineage && mark.count <= to.count ? to : mark));
}

export function bookmarkText(bookmark: Bookmark): string {
  return bookmark.map(({ lineage, count, isEnd }) => `${lineage}.${count}${isEnd ? ".end" : ""}`).join("-");
}

/** Empty for a text that no node has made. */
export function parseBookmark(text: string): Bookmark {
  const marks = text.split("-").map((part) => /^([0-9a-f]{8})\.(\d{1,15})(\.end)?$/.exec(part));
  if (marks.includes(null)) return [];
  return marks
    .map((parts) => ({
      lineage: parts?.[1] ?? "",
      count: Number(parts?.[2]),
      isEnd: parts?.[3] !== undefined,
    }))
    .slice(-marksMax);
}

/** The lines after a bookmark. With `tail`, all but the last so many are passed over, and none counts as lost. */
export function excerptOf(kept: KeptHistory, bookmark: Bookmark, tail: number | undefined): Excerpt {
  const all = marked(kept);
  const isRead = ({ lineage, count }: LineId): boolean =>
    kept.lineages
      .slice(kept.lineages.indexOf(lineage))
      .some((heir) => (markOf(bookmark, heir)?.count ?? 0) >= count);
  const unread = all.slice(all.findLastIndex(({ mark }) => isRead(mark)) + 1);
  const from = tail === undefined ? 0 : Math.max(0, unread.length - tail);
  const before = (unread[0]?.mark.count ?? 1) - 1;
  const reaches = (lineage: string): boolean => (markOf(bookmark, lineage)?.count ?? 0) >= before;
  const first = unread[0];
  // The line before a founding is of the lineage before.
  const own = first === undefined ? 0 : kept.lineages.indexOf(first.mark.lineage);
  const lineageBefore = kept.lineages[first?.event.kind === "founded" ? Math.max(0, own - 1) : own] ?? "";
  return {
    passed: unread.slice(0, from).reduce<Bookmark>((marks, { mark }) => advanced(marks, mark), []),
    lines: unread.slice(from, from + excerptMax),
    hasGap: tail === undefined && unread.length === all.length && !reaches(lineageBefore),
    isRelated: kept.lineages.some((lineage) => markOf(bookmark, lineage) !== undefined),
  };
}

/** Each lineage but the first begins with a line `founded`. */
function marked({ lineages, lines, count, isEnded }: KeptHistory): Excerpt["lines"] {
  let at = lineages.length - 1 - lines.filter(({ kind }) => kind === "founded").length;
  return lines.map((event, place) => {
    if (event.kind === "founded") at += 1;
    const number = count - lines.length + place + 1;
    const lineage = lineages[Math.max(0, at)] ?? "";
    return { event, mark: { lineage, count: number, isEnd: isEnded && number === count } };
  });
}
