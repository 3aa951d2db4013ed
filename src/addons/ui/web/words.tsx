/** Small shared components: times, copyable commands and the "Show all" button. */
import { createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { aimedBy, type Aims } from "../aims.ts";

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/** Formats a time as `23:28:35`, in the local time zone. */
export function clockWords(atMs: number): string {
  return clock.format(atMs);
}

/** Shows a time, with its date unless that is today. */
export function Moment({ atMs, nowMs }: { readonly atMs: number; readonly nowMs: number }) {
  const date = day.format(atMs);
  return (
    <time dateTime={new Date(atMs).toISOString()}>
      {date === day.format(nowMs) ? "" : `${date} `}
      {clockWords(atMs)}
    </time>
  );
}

export const Aiming = createContext<Aims>([]);

/** Returns a function that adds `--host` or `--context` to the commands in a text. */
export function useAimed(): (text: string) => string {
  const aims = useContext(Aiming);
  return (text) => aimedBy(aims, text);
}

const copiedMs = 2_000;

export function Command({ text }: { readonly text: string }) {
  const [said, say] = useState<string>();
  useEffect(() => {
    const timer = setTimeout(() => say((shown) => (shown === said ? undefined : shown)), copiedMs);
    return () => clearTimeout(timer);
  }, [said]);
  const copy = (): void =>
    void navigator.clipboard.writeText(text).then(
      () => say("Copied"),
      () => say("Not copied"),
    );
  return (
    <span class="command">
      <code>{text}</code>
      <button type="button" onClick={copy}>
        {said ?? "Copy"}
        <span class="unseen"> {text}</span>
      </button>
    </span>
  );
}

interface MoreProps {
  readonly count: number;
  /** The number of items shown initially. */
  readonly few: number;
  readonly isAll: boolean;
  readonly onChange: (isAll: boolean) => void;
}

/** The button that expands a long list. It stays in place when pressed, so that it keeps the focus. */
export function More({ count, few, isAll, onChange }: MoreProps) {
  if (count <= few) return null;
  return (
    <button type="button" class="more" onClick={() => onChange(!isAll)}>
      {isAll ? `Show only ${few}` : `Show all ${count}`}
    </button>
  );
}
