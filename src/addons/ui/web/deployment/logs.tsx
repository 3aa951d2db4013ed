/**
 * The logs of current and removed replicas, sorted by time. The logs are rendered as page text and not in a terminal
 * emulator, so that users can select and search them.
 */
import { useEffect, useMemo, useState } from "preact/hooks";
import { counted } from "../../../../format/counting.ts";
import type { StreamEnd } from "../../page-messages.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import { followLogs } from "../connection.ts";
import { hrefOf, type Choice } from "../route.ts";
import { formatProblemSentences } from "../sentences.ts";
import { ReplicaPicker, requestOf, type PickerRow } from "./replica-picker.tsx";
import { emptyLog, logText, withLines, type BufferedLine, type LogBuffer } from "./log-buffer.ts";
import { LogBox } from "./log-box.tsx";

export function Logs({ row, choice }: { readonly row: PickerRow; readonly choice: Choice }) {
  const [find, setFind] = useState("");
  const href = hrefOf(row.name, "logs", choice);
  const { log, ending } = useLog(row, choice, href);
  const pattern = useMemo(
    () => (find === "" ? undefined : new RegExp(find.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "i")),
    [find],
  );
  const found = useMemo(
    () => (pattern === undefined ? log.lines : log.lines.filter(({ shown }) => pattern.test(shown))),
    [log, pattern],
  );
  const isPrevious = choice.previous === true;
  return (
    <section aria-label="Logs">
      <div class="tools">
        <input
          type="search"
          placeholder="Find in the logs"
          aria-label="Find in the logs"
          value={find}
          onInput={({ currentTarget }) => setFind(currentTarget.value)}
        />
        <small>
          {pattern === undefined ? "" : `${found.length} of `}
          {counted(log.lines.length, "line")}
        </small>
        <ReplicaPicker row={row} tab="logs" choice={choice} replicas={row.replicas} any="All replicas" />
        <VersionPicker row={row} choice={choice} />
        <button
          type="button"
          aria-pressed={isPrevious}
          onClick={() => location.replace(hrefOf(row.name, "logs", { ...choice, previous: !isPrevious }))}
        >
          Last failed run
        </button>
        <button type="button" onClick={() => download(row, found)}>
          Download
        </button>
      </div>
      {log.warnings.map((text) => (
        <p key={text} class="muted" role="status">
          Note: {text}.
        </p>
      ))}
      <LogBox key={`${href} ${find}`} lines={found} pattern={pattern}>
        {ending !== undefined && "problem" in ending
          ? formatProblemSentences(ending.problem)
          : found.length > 0
            ? undefined
            : log.lines.length > 0
              ? "No line matches."
              : `No output${ending === undefined ? " yet" : ""}.`}
      </LogBox>
    </section>
  );
}

function VersionPicker({ row, choice }: { readonly row: PickerRow; readonly choice: Choice }) {
  const rollout = row.is?.rollout;
  if (rollout === undefined) return null;
  return (
    <select
      aria-label="Version"
      value={`${choice.version ?? ""}`}
      onChange={({ currentTarget: { value } }) =>
        location.replace(hrefOf(row.name, "logs", { ...choice, version: Number(value) || undefined }))
      }
    >
      <option value="">All versions</option>
      {[rollout, ...rollout.former.toReversed()].map(({ version }) => (
        <option key={version} value={`${version}`}>
          Version {version}
        </option>
      ))}
    </select>
  );
}

/** Number of past lines to load initially, across all replicas. */
const tailLines = 2_000;
const retryMs = 3_000;

interface Reading {
  readonly href: string;
  readonly log: LogBuffer;
  readonly ending?: StreamEnd;
}

/** Streams the selected log. `href` identifies the selection. */
function useLog(row: PickerRow, choice: Choice, href: string): Reading {
  const [reading, setReading] = useState<Reading>();
  useEffect(() => {
    const previous = choice.previous === true;
    const replicas = choice.replica === undefined ? Math.max(1, row.replicas.length) : 1;
    const wanted = {
      ...requestOf(row, choice),
      previous,
      ...omitUndefined({ version: choice.version }),
      tail: Math.max(20, Math.round(tailLines / replicas)),
    };
    let timer: ReturnType<typeof setTimeout> | undefined;
    function read(): () => void {
      let log = emptyLog;
      return followLogs(wanted, {
        onLines(lines) {
          log = withLines(log, lines);
          setReading({ href, log });
        },
        onEnd(ending) {
          setReading((before) => ({ href, log: before?.href === href ? before.log : log, ending }));
          // Retry, because the fleet or the replica may come back.
          if (
            "problem" in ending &&
            !previous &&
            (row.is !== undefined || ending.problem.code !== "not-found")
          )
            timer = setTimeout(() => (stop = read()), retryMs);
        },
      });
    }
    let stop = read();
    return () => {
      clearTimeout(timer);
      stop();
    };
  }, [href]);
  return reading?.href === href ? reading : { href, log: emptyLog };
}

function download({ key }: PickerRow, lines: readonly BufferedLine[]): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([logText(lines)], { type: "text/plain" }));
  link.download = `${key.namespace}-${key.name}.log`;
  link.click();
  URL.revokeObjectURL(link.href);
}
