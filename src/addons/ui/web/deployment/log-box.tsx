/** The box of a log. It follows the end, and stands still while the reader has scrolled back or selects text. */
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { clockWords } from "../words.tsx";
import type { KeptLine } from "./kept-log.ts";

/** Drawn at first, and with each step back. */
const linesAtOnce = 500;
/** Of one line, likewise. */
const charactersAtOnce = 1_000;

interface Props {
  readonly lines: readonly KeptLine[];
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
  // Lines that are added above must not move those in sight.
  const belowPx = useRef(0);

  useLayoutEffect(() => {
    if (!isFollowing) box.current?.scrollTo(0, box.current.scrollHeight - belowPx.current);
  }, [count]);

  function onScroll({ scrollHeight, scrollTop, clientHeight }: HTMLElement): void {
    belowPx.current = scrollHeight - scrollTop;
    const isEnd = belowPx.current - clientHeight < 24;
    // The end also moves away when the box changes its size: only a step back leaves it.
    if (isEnd || scrollTop < topPx.current) setAtEnd(isEnd);
    topPx.current = scrollTop;
    if (isEnd) setCount(linesAtOnce);
    else if (scrollTop < clientHeight && count < drawn.current.length) setCount(count + linesAtOnce);
  }
  function goOn(): void {
    selection?.removeAllRanges();
    setAtEnd(true);
    setCount(linesAtOnce);
    box.current?.focus();
  }

  return (
    <div class="logs">
      {/* A screen reader would never finish with a busy log, so new lines are not announced. */}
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
        <button type="button" class="do" onClick={goOn}>
          Show the new lines
        </button>
      )}
    </div>
  );
}

function Line({ line, pattern }: { readonly line: KeptLine; readonly pattern: RegExp | undefined }) {
  const [isWhole, setWhole] = useState(false);
  return useMemo(() => {
    const { atMs, replica, stream, shown } = line;
    const match = pattern?.exec(shown);
    const [at, length] = [match?.index ?? 0, match?.[0].length ?? 0];
    // Of a long line, the part around what was found.
    const from = isWhole || at + length <= charactersAtOnce ? 0 : Math.max(0, at - 100);
    const until = isWhole ? shown.length : from + charactersAtOnce;
    return (
      <p>
        <span title={stream}>
          {clockWords(atMs)} {`${replica}`.padStart(2)}
          {"  "}
        </span>
        {from > 0 && "…"}
        {shown.slice(from, at)}
        {length > 0 && <mark>{shown.slice(at, at + length)}</mark>}
        {shown.slice(at + length, until)}
        {shown.length > charactersAtOnce && (
          <button type="button" onClick={() => setWhole(!isWhole)}>
            {isWhole ? "show less" : `… show all ${shown.length} characters`}
          </button>
        )}
      </p>
    );
  }, [line, pattern, isWhole]);
}
