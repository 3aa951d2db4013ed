/** The key handler: computes the next state, and an optional effect, from an input. */
import { hasRole, leastRole } from "../../../model/permissions/caller.ts";
import { replicasMax } from "../../../model/deployment/spec.ts";
import type { DeploymentRow } from "../state/deployment-row.ts";
import { releasedApplicationOf } from "../state/groups.ts";
import type { Input } from "./keys.ts";
import { logsOf, searched, stepInLogs } from "./logs/log-keys.ts";
import { openNamespacePrompt, stepInNamespacePrompt, switchNamespace } from "./namespaces.ts";
import { nextSort, sortKeys } from "./sorting.ts";
import { withOtherVersion } from "./undo.ts";
import { rowsMovedBy } from "./scroll-keys.ts";
import type { Size } from "./screen.ts";
import { bodySize, sheetOf } from "./screens/frame.ts";
import { lastFirstMachine, tableCapacity } from "./screens/fleet-table.ts";
import {
  selectedReplica,
  selectedRow,
  enterable,
  listedGroups,
  listedRows,
  type Change,
  isChange,
  type Load,
  type Stepped,
  type Page,
  type PlanLoad,
  type Releases,
  type ReleaseUndo,
  type State,
} from "./state.ts";
import { formatRefusalMessage } from "../../../format/refusal.ts";
import { formatAutoscaled } from "../../../model/deployment/autoscaling.ts";

const typedLengthMax = 200;

const pages: Readonly<Record<string, Page>> = {
  m: "matrix",
  n: "machines",
  p: "promises",
  e: "entrance",
  "?": "keys",
};

export function step(before: State, input: Exclude<Input, { kind: "receipt" }>, size: Size): Stepped {
  const state = { ...before, notice: undefined };
  const { prompt, logs } = state;
  const body = bodySize(size);
  const isTyping = prompt?.kind === "find" || prompt?.kind === "search" || prompt?.kind === "namespace";
  if (input.kind === "paste")
    return {
      state: isTyping ? typed(state, (text) => text + input.text.replace(/\p{Cc}/gu, ""), body) : before,
    };
  const { key } = input;
  if (key === "interrupt") return { state, effect: { kind: "quit" } };
  if (key === "suspend" || key === "redraw") return { state, effect: { kind: key } };
  if (prompt?.kind === "namespace")
    return stepInNamespacePrompt(state, prompt, key) ?? { state: whileTyping(state, key, body) };
  if (isTyping) return { state: whileTyping(state, key, body) };
  if (isChange(prompt)) return handleConfirmation(state, prompt, key);
  if (prompt?.kind === "undo-release") {
    const by = rowsMovedBy(key, body.rows - 2);
    if (by !== undefined) return { state: scrolled(state, by, body) };
    return handleConfirmation({ ...state, firstLine: 0 }, prompt, prompt.plan.steps.length === 0 ? "n" : key);
  }
  if (prompt?.kind === "load")
    return { state: { ...state, prompt: undefined, notice: { text: "Cancelled.", isBad: false } } };
  if (key === ":") return openNamespacePrompt(state);
  if (key === "q") return { state, effect: { kind: "quit" } };
  if (state.page === "keys" && (key === "escape" || key === "?")) return { state: withPage(state, "fleet") };
  if (logs !== undefined && state.page !== "keys") {
    const next = stepInLogs({ ...state, logs }, key, body);
    if (next !== undefined) return { state: next };
    if (key === "?") return { state: withPage(state, "keys") };
    return handleAction(
      state,
      key,
      state.fleet.viewModel.rows.find(({ label }) => label === logs.source.label),
    );
  }
  return onPage(state, key, body);
}

function onPage(state: State, key: string, body: Size): Stepped {
  const { page } = state;
  const wanted = pages[key];
  if (wanted !== undefined)
    return {
      state: withPage(
        { ...state, logs: wanted === "keys" ? state.logs : undefined },
        wanted === page ? "fleet" : wanted,
      ),
    };
  if (key === "escape")
    return { state: page === "fleet" ? { ...state, find: "" } : withPage(state, "fleet") };
  if (page === "releases" && state.releases !== undefined)
    return onReleases(state, state.releases, key, body);
  const isList = page === "fleet" || page === "matrix";
  const rows = rowsMovedBy(key, isList ? tableCapacity(state, body) : body.rows - 1);
  if (rows !== undefined) return { state: isList ? moved(state, rows) : scrolled(state, rows, body) };
  if (key === "/" && page !== "keys")
    return {
      state: {
        ...(isList || page === "promises" ? state : withPage(state, "fleet")),
        find: "",
        prompt: { kind: "find" },
      },
    };
  if (key === "0") return switchNamespace(state, undefined);
  if (page === "manifest") return onManifest(state, key);
  const sort = isList ? sortKeys[key] : undefined;
  if (sort !== undefined) return { state: moved({ ...state, sort: nextSort(state.sort, sort) }, -Infinity) };
  if (!isList && page !== "deployment") return { state };
  const row = selectedRow(state);
  if (key === "left" || key === "right" || key === "tab")
    return { state: sideways(state, key === "left" ? -1 : 1, body) };
  if ((key === "enter" || key === "d") && row !== undefined)
    return { state: withPage(state, page === "deployment" ? "fleet" : "deployment") };
  if (key === "l" && row?.volume !== undefined) return withError(state, "A volume has no logs.");
  if (key === "l" && row !== undefined) return { state: { ...state, logs: logsOf(row) } };
  if (key === "y" && row !== undefined) return load(state, row, "manifest");
  if (key === "h" && row !== undefined) return openReleases(state, row);
  return handleAction(state, key, row);
}

function openReleases(state: State, row: DeploymentRow): Stepped {
  const key = releasedApplicationOf(row);
  if (key !== undefined) return { state: { ...withPage(state, "releases"), releases: { key } } };
  const reason =
    row.application === undefined ? "belongs to no application" : "has its releases in helm history";
  return withError(state, `${row.label} ${reason}.`);
}

function onReleases(state: State, releases: Releases, key: string, body: Size): Stepped {
  const numbers = releases.list?.map(({ number }) => number) ?? [];
  const at = Math.max(0, numbers.indexOf(releases.selected ?? -1));
  const by = rowsMovedBy(key, body.rows);
  if (by !== undefined)
    return {
      state: { ...state, releases: { ...releases, selected: numbers[clamp(at + by, numbers.length - 1)] } },
    };
  if (key !== "u" && key !== "enter") return { state };
  const target = { ...releases.key, to: key === "u" ? undefined : numbers[at] };
  const request: PlanLoad = { kind: "load", purpose: "plan", target };
  return (
    roleRefusal(state, { need: "change", text: "An undo" }) ?? {
      state: { ...state, prompt: request },
      effect: request,
    }
  );
}

function onManifest(state: State, key: string): Stepped {
  const { manifest, fleet } = state;
  const row = fleet.viewModel.rows.find(({ label }) => label === manifest?.label);
  if (key === "y" && row !== undefined) return load(state, row, "manifest");
  if (key !== "x" || manifest === undefined) return handleAction(state, key, row);
  return (
    roleRefusal(state, { need: "change", text: "Showing values" }) ?? {
      state: { ...state, manifest: { ...manifest, isRevealed: !manifest.isRevealed } },
    }
  );
}

function load(state: State, { key, label, is }: DeploymentRow, purpose: Load["purpose"]): Stepped {
  if (state.fleet.silence !== undefined)
    return withError(state, "Nothing can be loaded until a node responds.");
  const request: Load = { kind: "load", purpose, key, label, specTag: is?.specTag };
  return { state: { ...state, prompt: request }, effect: request };
}

function withPage(state: State, page: Page): State {
  return { ...state, page, manifest: undefined, firstLine: 0, firstMachine: 0 };
}

function clamp(value: number, most: number): number {
  return Math.max(0, Math.min(most, value));
}

/** Moves the selection by screen lines, so that a page key skips no deployment. A heading cannot be selected. */
function moved(state: State, by: number): State {
  const lines = listedGroups(state)?.flatMap(({ rows }) => [undefined, ...rows]) ?? listedRows(state);
  const chosen = selectedRow(state);
  const at = clamp(lines.findIndex((row) => row === chosen) + by, lines.length - 1);
  const next = lines[at] ?? lines[at + Math.sign(by)] ?? lines[1];
  return next === undefined || next === chosen
    ? state
    : { ...state, selected: next.name, replica: undefined };
}

function scrolled(state: State, by: number, body: Size): State {
  const { head, lines } = sheetOf(state, body);
  const most = head.length + lines.length - body.rows;
  return { ...state, firstLine: clamp(clamp(state.firstLine, most) + by, most) };
}

function sideways(state: State, by: number, body: Size): State {
  if (state.page === "matrix")
    return { ...state, firstMachine: clamp(state.firstMachine + by, lastFirstMachine(state, body)) };
  const row = selectedRow(state);
  if (row === undefined) return state;
  const all = enterable(row);
  const chosen = selectedReplica(state, row);
  return { ...state, replica: all.at((all.findIndex((one) => one === chosen) + by) % all.length)?.replica };
}

function whileTyping(state: State, key: string, body: Size): State {
  if (key === "enter") return { ...state, prompt: undefined };
  if (key === "escape") return { ...typed(state, () => "", body), prompt: undefined };
  if (key === "erase-line") return typed(state, () => "", body);
  if (key === "backspace") return typed(state, (text) => [...text].slice(0, -1).join(""), body);
  if (state.prompt?.kind === "find" && (key === "up" || key === "down"))
    return moved(state, key === "up" ? -1 : 1);
  return [...key].length === 1 ? typed(state, (text) => text + key, body) : state;
}

function typed(state: State, edit: (text: string) => string, body: Size): State {
  const { logs, prompt } = state;
  if (prompt?.kind === "namespace")
    return { ...state, prompt: { ...prompt, text: edit(prompt.text).slice(0, typedLengthMax), at: 0 } };
  if (prompt?.kind === "search" && logs !== undefined)
    return { ...state, logs: searched(logs, edit(logs.search).slice(0, typedLengthMax), body) };
  const next = {
    ...state,
    find: edit(state.find).slice(0, typedLengthMax),
    firstLine: 0,
    replica: undefined,
  };
  return {
    ...next,
    selected: (next.find === "" ? selectedRow(state) : listedRows(next)[0])?.name ?? state.selected,
  };
}

interface Action {
  readonly need: "change" | "enter";
  readonly text: string;
}

const actions: Readonly<Record<string, Action>> = {
  "+": { need: "change", text: "Scaling" },
  "-": { need: "change", text: "Scaling" },
  r: { need: "change", text: "A restart" },
  u: { need: "change", text: "A rollback" },
  s: { need: "enter", text: "A shell" },
};

/**
 * Returns a refusal if the user's role does not allow the action. The agent enforces permissions. This check
 * only avoids asking the user to confirm an action that would be denied.
 */
function roleRefusal(state: State, action: Action): Stepped | undefined {
  const { caller, role } = state.fleet.self;
  const least = leastRole[action.need];
  if (hasRole({ name: caller, role }, least)) return undefined;
  return withError(state, `${action.text} requires the ${least} role, but ${caller} has the ${role} role.`);
}

function withError(state: State, text: string): Stepped {
  return { state: { ...state, notice: { text, isBad: true } } };
}

/** Handles a key that scales, restarts, rolls back or opens a shell. */
function handleAction(state: State, key: string, row: DeploymentRow | undefined): Stepped {
  const action = actions[key];
  if (action === undefined || row === undefined) return { state };
  const { silence } = state.fleet;
  const refusal = (text: string): Stepped => withError(state, text);
  const denied = roleRefusal(state, action);
  if (denied !== undefined) return denied;
  if (silence !== undefined) return refusal(`${action.text} is not possible until a node responds.`);
  if (row.volume !== undefined) return refusal(`${action.text} is not possible for a volume.`);
  const { label, is } = row;
  if (is === undefined) return refusal(`${label}: ${row.status}`);
  if (key === "s") {
    const one = selectedReplica(state, row);
    if (one === undefined) return refusal(`No replica of ${label} is running; press l for the logs.`);
    const title = `A shell in ${label}/${one.replica} on ${one.nodeName}`;
    return { state, effect: { kind: "shell", key: row.key, replica: one.replica, title } };
  }
  if (key === "u") return load(state, row, "undo");
  if (key === "r") return { state: { ...state, prompt: { kind: "restart", key: row.key, label } } };
  if (is.scale !== undefined && is.desired > 0)
    return refusal(`${formatRefusalMessage(formatAutoscaled(label, is.scale))}.`);
  if (key === "-" && is.desired === 0) return refusal(`${label} has no replicas; press + to start one.`);
  return handleConfirmation(
    state,
    { kind: "scale", key: row.key, label, from: is.desired, to: is.desired },
    key,
  );
}

/** Handles a key in a confirmation prompt. Only `y` confirms. */
function handleConfirmation(state: State, change: Change | ReleaseUndo, key: string): Stepped {
  if (change.kind === "scale" && (key === "+" || key === "-"))
    return {
      state: { ...state, prompt: { ...change, to: clamp(change.to + (key === "+" ? 1 : -1), replicasMax) } },
    };
  if (change.kind === "undo" && (key === "left" || key === "right"))
    return { state: { ...state, prompt: withOtherVersion(change, key === "left" ? -1 : 1) } };
  const isConfirmed = key.toLowerCase() === "y" && !(change.kind === "scale" && change.from === change.to);
  const text = isConfirmed ? "Sending…" : "Nothing was changed.";
  const next = { ...state, prompt: undefined, notice: { text, isBad: false } };
  return isConfirmed ? { state: next, effect: change } : { state: next };
}
