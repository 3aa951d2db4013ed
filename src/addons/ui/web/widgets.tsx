/** Small shared components: names, times, copyable commands and the "Show all" button. */
import { createContext, Fragment } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { withCommandPrefixes, type CommandPrefixes } from "../command-prefixes.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { DeploymentRow } from "../state/deployment-row.ts";
import { releasedApplicationOf } from "../state/groups.ts";
import { nodeHref, releasesHref } from "./route.ts";
import { formatProblemSentences } from "./sentences.ts";

/** Shows a name, a path or an image reference, which may wrap after its punctuation. */
export function Name({ text }: { readonly text: string }) {
  return (
    <span>
      {sanitize(text)
        .split(/(?<=[./_@])(?=[a-z])/i)
        .map((part, at) => (
          <Fragment key={at}>
            {at > 0 && <wbr />}
            {part}
          </Fragment>
        ))}
    </span>
  );
}

export function NodeLink({ name }: { readonly name: string }) {
  return (
    <a class="node" href={nodeHref(name)}>
      <Name text={name} />
    </a>
  );
}

export function ReleasesLink({ row }: { readonly row: DeploymentRow | undefined }) {
  const application = row && releasedApplicationOf(row);
  return application === undefined || releasesHref(application) === location.hash ? null : (
    <a class="node to-releases" href={releasesHref(application)}>
      Services and releases<span class="unseen"> of {sanitize(application.name)}</span>
    </a>
  );
}

export function Labels({ labels }: { readonly labels: readonly string[] }) {
  if (labels.length === 0) return null;
  return (
    <ul class="labels" aria-label="Labels">
      {labels.map((label) => (
        <li key={label}>
          <Name text={label} />
        </li>
      ))}
    </ul>
  );
}

/** Says why a part of the page is missing or stale. */
export function ReadFailure({ problem }: { readonly problem: Problem | undefined }) {
  return problem === undefined ? null : <p class="remark">{formatProblemSentences(problem)}</p>;
}

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/** Formats a time as `23:28:35`, in the local time zone. */
export function formatTimeOfDay(atMs: number): string {
  return clock.format(atMs);
}

/** Shows a time, with its date unless that is today. */
export function Moment({ atMs, nowMs }: { readonly atMs: number; readonly nowMs: number }) {
  const date = day.format(atMs);
  return (
    <time dateTime={new Date(atMs).toISOString()}>
      {date === day.format(nowMs) ? "" : `${date} `}
      {formatTimeOfDay(atMs)}
    </time>
  );
}

export const CommandPrefixContext = createContext<CommandPrefixes>([]);

/** Returns a function that adds `--host` or `--context` to the commands in a text. */
export function useWithTarget(): (text: string) => string {
  const aims = useContext(CommandPrefixContext);
  return (text) => withCommandPrefixes(aims, text);
}

const copiedMs = 2_000;

export function Command({ text }: { readonly text: string }) {
  const [feedback, setFeedback] = useState<string>();
  useEffect(() => {
    const timer = setTimeout(
      () => setFeedback((shown) => (shown === feedback ? undefined : shown)),
      copiedMs,
    );
    return () => clearTimeout(timer);
  }, [feedback]);
  const copy = (): void =>
    void navigator.clipboard.writeText(text).then(
      () => setFeedback("Copied"),
      () => setFeedback("Not copied"),
    );
  return (
    <span class="command">
      <code>
        <Name text={text} />
      </code>
      <button type="button" onClick={copy}>
        {feedback ?? "Copy"}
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

/**
 * The button that expands a long list. The button stays on the page after being pressed, so that the keyboard
 * focus is not lost.
 */
export function More({ count, few, isAll, onChange }: MoreProps) {
  if (count <= few) return null;
  return (
    <button type="button" class="more" onClick={() => onChange(!isAll)}>
      {isAll ? `Show only ${few}` : `Show all ${count}`}
    </button>
  );
}
