/** The namespace prompt, and the switch to another namespace. */
import { byName } from "../state/deployment-row.ts";
import { dim, span, widthOf, type Line } from "./line.ts";
import type { State, Stepped, NamespacePrompt } from "./state.ts";
import { exactNamespaces } from "../../../model/permissions/namespace-pattern.ts";

/** The choice of all namespaces. No namespace can have parentheses in its name. */
const all = "(all)";

/** Opens the prompt. A watch of one namespace does not show the others, so they have to be listed. */
export function openNamespacePrompt(state: State): Stepped {
  const { self, namespace, viewModel } = state.fleet;
  const seesAll = namespace === undefined && viewModel.isSynced;
  const names =
    exactNamespaces(self.namespaces) ??
    (seesAll ? viewModel.rows.map(({ key }) => key.namespace) : undefined);
  const next: State = { ...state, prompt: { kind: "namespace", text: "", names, at: 0 } };
  return names === undefined ? { state: next, effect: { kind: "list-namespaces" } } : { state: next };
}

/** Returns the choices that contain the typed text, best match first. The `ns NAME` of k9s works too. */
function choicesOf({ text, names = [] }: NamespacePrompt): readonly string[] {
  const wanted = text.replace(/^ns /, "").trim();
  return [all, ...[...new Set(names)].toSorted(byName)]
    .filter((name) => name.includes(wanted))
    .toSorted((a, b) => a.indexOf(wanted) - b.indexOf(wanted));
}

const moves: Readonly<Record<string, number>> = { tab: 1, right: 1, down: 1, left: -1, up: -1 };

/** Handles the keys that select and accept a choice. Returns undefined for the keys that edit the text. */
export function stepInNamespacePrompt(
  state: State,
  prompt: NamespacePrompt,
  key: string,
): Stepped | undefined {
  const choices = choicesOf(prompt);
  const by = moves[key];
  if (by !== undefined) {
    const at = (prompt.at + by + choices.length) % Math.max(1, choices.length);
    return { state: { ...state, prompt: { ...prompt, at } } };
  }
  if (key !== "enter") return undefined;
  const choice = choices[prompt.at];
  if (choice !== undefined) return switchNamespace(state, choice === all ? undefined : choice);
  return { state: prompt.text === "ns" ? { ...state, prompt: { ...prompt, text: "" } } : state };
}

export function switchNamespace(state: State, namespace: string | undefined): Stepped {
  const next: State = { ...state, page: "fleet", prompt: undefined, logs: undefined, find: "" };
  return namespace === state.fleet.namespace
    ? { state: next }
    : { state: next, effect: { kind: "watch", namespace } };
}

/** Renders the choices, scrolled so that the selected choice is visible, and the typed text below them. */
export function namespacePromptLines(
  prompt: NamespacePrompt,
  { fleet: { self } }: State,
  columns: number,
): readonly Line[] {
  const choices = choicesOf(prompt).map((name, at) =>
    at === prompt.at ? span(`›${name} `, "chosen") : span(` ${name} `),
  );
  const shown = widthOf(choices.slice(0, prompt.at + 1)) < columns ? choices : choices.slice(prompt.at);
  const noMatch =
    exactNamespaces(self.namespaces) === undefined
      ? "No namespace with deployments matches."
      : `${self.caller} has access only to ${self.namespaces?.join(", ")}.`;
  const hint =
    prompt.names === undefined
      ? "Loading…"
      : choices.length === 0
        ? noMatch
        : "  tab selects, enter switches";
  return [[...shown, dim(hint)], [span(`Namespace: ${prompt.text}`)]];
}
