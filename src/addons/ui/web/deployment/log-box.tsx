/**
 * The scrolling log view, which follows the end of the log. Following pauses while the user has scrolled up
 * or is selecting text.
 */
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { formatLogDay, formatLogSource } from "../../../../format/log-origin.ts";
import { formatTimeOfDay } from "../widgets.tsx";
import type { BufferedLine } from "./log-buffer.ts";

/** Number of lines to render initially, and to add each time the user scrolls to the top. */
const linesAtOnce = 500;
/** Number of characters to render of a long line until the user expands it. */
const charactersAtOnce = 1_000;

interface Props {
  readonly lines: readonly BufferedLine[];
  readonly pattern: RegExp | undefined;
  /** A note below the last line. */
  readonly children: ComponentChildren;
}

export function LogBox({ lines, pattern, children }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const drawn = useRef(lines);
  const topPx = useRef(0);
  const [isAtEnd, setAtEnd] = useState(true);
  const [count, setCount] = useState(linesAtOnce);
  const selection = getSelection();
  const isSelecting =
    selection?.isCollapsed === false && box.current?.contains(selection.anchorNode) === true;
  const isFollowing = isAtEnd && !isSelecting;
  if (isFollowing) drawn.current = lines;

  useLayoutEffect(() => {
    if (!isFollowing || box.current === null) return;
    box.current.scrollTo(0, box.current.scrollHeight);
    topPx.current = box.current.scrollTop;
  }, [drawn.current, isFollowing]);
  // Keep the visible lines in place when older lines are added above them.
  const belowPx = useRef(0);

  useLayoutEffect(() => {
    if (!isFollowing) box.current?.scrollTo(0, box.current.scrollHeight - belowPx.current);
  }, [count]);

  function onScroll({ scrollHeight, scrollTop, clientHeight }: HTMLElement): void {
    belowPx.current = scrollHeight - scrollTop;
    const isEnd = belowPx.current - clientHeight < 24;
    // Stop following only if the user scrolled up, and not if resizing the box moved the end out of view.
    if (isEnd || scrollTop < topPx.current) setAtEnd(isEnd);
    topPx.current = scrollTop;
    if (isEnd) setCount(linesAtOnce);
    else if (scrollTop < clientHeight && count < drawn.current.length) setCount(count + linesAtOnce);
  }
  function resumeFollowing(): void {
    selection?.removeAllRanges();
    setAtEnd(true);
    setCount(linesAtOnce);
    box.current?.focus();
  }

  return (
    <div class="logs">
      {/* New lines are not announced, because a screen reader could never keep up with a busy log. */}
      <div
        ref={box}
        class="log"
        role="log"
        aria-live="off"
        aria-label="Lines"
        tabIndex={0}
        data-row
        onScroll={({ currentTarget }) => onScroll(currentTarget)}
      >
        {drawn.current.slice(-count).map((line) => (
          <Line key={line.id} line={line} pattern={pattern} />
        ))}
        {children !== undefined && <p class="note">{children}</p>}
      </div>
      {drawn.current.at(-1) !== lines.at(-1) && (
        <button type="button" class="do" onClick={resumeFollowing}>
          Show the new lines
        </button>
      )}
    </div>
  );
}

function Line({ line, pattern }: { readonly line: BufferedLine; readonly pattern: RegExp | undefined }) {
  const [showsAll, setShowsAll] = useState(false);
  return useMemo(() => {
    const { atMs, nodeName, stream, shown } = line;
    const match = pattern?.exec(shown);
    const [at, length] = [match?.index ?? 0, match?.[0].length ?? 0];
    // For a long line, show the part around the match.
    const from = showsAll || at + length <= charactersAtOnce ? 0 : Math.max(0, at - 100);
    const until = showsAll ? shown.length : from + charactersAtOnce;
    return (
      <p>
        <span title={nodeName === undefined ? stream : `${stream} on ${nodeName}`}>
          {formatLogDay(atMs, Date.now())}
          {formatTimeOfDay(atMs)} {formatLogSource(line).padStart(5)}
          {"  "}
        </span>
        {from > 0 && "…"}
        {shown.slice(from, at)}
        {length > 0 && <mark>{shown.slice(at, at + length)}</mark>}
        {shown.slice(at + length, until)}
        {shown.length > charactersAtOnce && (
          <button type="button" onClick={() => setShowsAll(!showsAll)}>
            {showsAll ? "show less" : `… show all ${shown.length} characters`}
          </button>
        )}
      </p>
    );
  }, [line, pattern, showsAll]);
}
