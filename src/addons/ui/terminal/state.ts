/** All that the terminal view knows. `frameOf` draws it, `step` takes a key; both are pure. */
import type { DeploymentName } from "../../../model/ids.ts";
import type { SelfView } from "../../../model/rights/caller.ts";
import type { Episode } from "../../../format/story/episode.ts";
import type { DeploymentRow, ReplicaRow } from "../picture/deployment-row.ts";
import type { Sight } from "../picture/sight.ts";
import { patternOf } from "./logs/log.ts";
import type { Reading } from "./logs/pager.ts";

type Key = DeploymentRow["key"];

export interface Fleet {
  readonly sight: Sight;
  readonly stories: {
    /** Newest first. */
    story(deployment: DeploymentName): readonly Episode[];
    hasGap(deployment: DeploymentName): boolean;
  };
  readonly self: SelfView;
  /** Of `-n`. */
  readonly namespace: string | undefined;
  /** While nobody answers; the sight is the last that was heard. */
  readonly silence: { readonly forMs: number; readonly reason: string } | undefined;
  /** Gives `--host` or `--context` to the commands that a text advises. */
  readonly aimed: (advice: string) => string;
}

export type Page = "fleet" | "matrix" | "deployment" | "machines" | "promises" | "entrance" | "keys";

export interface State {
  readonly fleet: Fleet;
  readonly page: Page;
  /** By name, because rows change places. */
  readonly chosen: DeploymentName | undefined;
  readonly replica: number | undefined;
  /** Narrows the deployments. */
  readonly find: string;
  /** Of a page that is longer than the screen, and of a matrix that is wider. */
  readonly firstLine: number;
  readonly firstMachine: number;
  /** Lies over the page. */
  readonly logs: Logs | undefined;
  /** Has the last line, and the keys. */
  readonly prompt: Prompt | undefined;
  /** Has the last line until the next key. */
  readonly notice: { readonly text: string; readonly isBad: boolean } | undefined;
}

/** Another object means another log. */
export interface LogSource {
  readonly key: Key;
  readonly label: string;
  readonly replicas: number;
  /** Undefined: the first. */
  readonly container: string | undefined;
  /** The run that failed last, in place of what runs. */
  readonly isEnded: boolean;
}

export interface Logs extends Reading {
  readonly source: LogSource;
  readonly containers: readonly string[];
  readonly isLoading: boolean;
  readonly problem: string | undefined;
}

/** A question holds all of its change: the answer is to what was asked, whatever the fleet does meanwhile. */
export type Change =
  | {
      readonly kind: "scale";
      readonly key: Key;
      readonly label: string;
      readonly from: number;
      readonly to: number;
    }
  | { readonly kind: "restart"; readonly key: Key; readonly label: string };

export type Prompt = { readonly kind: "find" | "search" } | Change;

export type Effect =
  | Change
  | { readonly kind: "shell"; readonly key: Key; readonly replica: number; readonly title: string }
  | { readonly kind: "quit" | "suspend" | "redraw" };

export function firstState(fleet: Fleet): State {
  return withFleet(
    {
      fleet,
      page: "fleet",
      chosen: undefined,
      replica: undefined,
      find: "",
      firstLine: 0,
      firstMachine: 0,
      logs: undefined,
      prompt: undefined,
      notice: undefined,
    },
    fleet,
  );
}

/** The first row is chosen once, and then stays so: a new problem must not slip under the next key. */
export function withFleet(state: State, fleet: Fleet): State {
  const next = { ...state, fleet };
  if (!fleet.sight.isSynced) return next;
  const chosen = chosenRow(next)?.name ?? state.chosen;
  if (chosen === state.chosen) return next;
  return { ...next, chosen, replica: undefined, page: state.page === "deployment" ? "fleet" : state.page };
}

/** `find` looks at names, images, labels, machines and hosts. */
export function listedRows({ fleet, find }: State): readonly DeploymentRow[] {
  const pattern = patternOf(find);
  if (pattern === undefined) return fleet.sight.rows;
  const named = fleet.sight.rows.filter(({ label }) => pattern.test(label));
  const others = fleet.sight.rows.filter(
    (row) =>
      !pattern.test(row.label) &&
      [...row.images, ...row.labels, ...row.on, ...row.names.map(({ name }) => name)].some((text) =>
        pattern.test(text),
      ),
  );
  return [...named, ...others];
}

export function chosenRow(state: State): DeploymentRow | undefined {
  const rows = listedRows(state);
  return rows.find(({ name }) => name === state.chosen) ?? rows[0];
}

/** The replicas that a shell can enter. */
export function enterable({ replicas }: DeploymentRow): readonly ReplicaRow[] {
  return replicas.filter(({ phase }) => phase === "running" || phase === "not ready");
}

export function chosenReplica(state: State, row: DeploymentRow): ReplicaRow | undefined {
  const all = enterable(row);
  return all.find(({ replica }) => replica === state.replica) ?? all[0];
}
