/** Key handling for the log page. */
import type { DeploymentRow } from "../../state/deployment-row.ts";
import { rowsMovedBy } from "../scroll-keys.ts";
import type { Size } from "../screen.ts";
import type { Logs, State } from "../state.ts";
import type { LogBatch } from "./follow.ts";
import { withEntries } from "./log.ts";
import { Pager } from "./pager.ts";

/**
 * Returns the initial log state. The selected container is the one that the deployment's problem refers to,
 * or else the first container.
 */
export function logsOf({ key, label, replicas, problems, is }: DeploymentRow): Logs {
  const containers = [...new Set(replicas.flatMap((one) => one.containers))];
  const advice = problems.flatMap(({ helps }) => helps).find((help) => help.kind === "read-logs");
  const first = is?.replicas.flatMap((one) => one.containers).find(({ isInit }) => !isInit);
  const container = containers.length > 1 ? (advice?.container ?? first?.name) : undefined;
  const source = { key, label, replicas: replicas.length, container, isEnded: false };
  const versions = is?.rollout
    ? [is.rollout, ...is.rollout.former.toReversed()].map((one) => one.version)
    : [];
  return { ...unread, source, containers, versions, search: "", isFiltered: false };
}

const unread = {
  entries: [],
  top: undefined,
  found: undefined,
  isLoading: true,
  problem: undefined,
  warning: "",
};

export function withBatch(logs: Logs, { isReset, entries, problem, warning = "" }: LogBatch): Logs {
  const kept = isReset ? { ...logs, ...unread } : logs;
  return { ...kept, entries: withEntries(kept.entries, entries), isLoading: false, problem, warning };
}

/** Returns the pager for the log, leaving one row for the title and one for a warning. */
export function pagerOf(logs: Logs, { columns, rows }: Size): Pager {
  return new Pager(logs, { columns, rows: Math.max(1, rows - (logs.warning === "" ? 1 : 2)) });
}

/**
 * Applies a search and jumps to the newest match, because the cause of a failure is usually at the end of the
 * log.
 */
export function searched(logs: Logs, search: string, body: Size): Logs {
  const next = { ...logs, search, isFiltered: logs.isFiltered && search !== "" };
  return atMatch(next, pagerOf(next, body).matches().at(-1), body);
}

function atMatch(logs: Logs, found: number | undefined, body: Size): Logs {
  return { ...logs, found, top: found === undefined ? logs.top : pagerOf(logs, body).showing(found) };
}

/** Returns the next state, or undefined if the log page does not handle the key. */
export function stepInLogs(
  state: State & { readonly logs: Logs },
  key: string,
  body: Size,
): State | undefined {
  const { logs } = state;
  const { source, containers } = logs;
  const to = (next: Logs): State => ({ ...state, logs: next });
  const rows = rowsMovedBy(key, body.rows - 2);
  if (rows !== undefined) return to({ ...logs, top: pagerOf(logs, body).scrolled(rows) });
  switch (key) {
    case "escape":
      return logs.search === "" ? { ...state, logs: undefined } : to(searched(logs, "", body));
    case "l":
      return { ...state, logs: undefined };
    case "/":
      return { ...to(searched(logs, "", body)), prompt: { kind: "search" } };
    case "n":
    case "N": {
      const all = pagerOf(logs, body).matches();
      const at = all.findIndex((id) => id === logs.found);
      return to(atMatch(logs, all.at(at < 0 ? -1 : (at + (key === "n" ? -1 : 1)) % all.length), body));
    }
    case "f":
      if (logs.search === "")
        return {
          ...state,
          notice: {
            text: "f shows only the lines that match a search. Press / to search first.",
            isBad: false,
          },
        };
      return to(
        logs.isFiltered
          ? atMatch({ ...logs, isFiltered: false }, logs.found, body)
          : { ...logs, isFiltered: true, top: undefined },
      );
    case "e":
      return to({ ...logs, ...unread, source: { ...source, isEnded: !source.isEnded } });
    case "v": {
      const version = logs.versions[logs.versions.findIndex((one) => one === source.version) + 1];
      return to({ ...logs, ...unread, source: { ...source, version } });
    }
    case "c": {
      if (containers.length < 2)
        return { ...state, notice: { text: `${source.label} has only one container.`, isBad: false } };
      const at = containers.findIndex((name) => name === source.container);
      return to({
        ...logs,
        ...unread,
        source: { ...source, container: containers[(at + 1) % containers.length] },
      });
    }
    default:
      return undefined;
  }
}
