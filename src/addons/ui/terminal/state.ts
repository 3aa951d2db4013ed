/** The state of the terminal dashboard. `frameOf` renders it and `step` applies a key. Both are pure. */
import type { DeploymentName } from "../../../model/ids.ts";
import type { SelfView } from "../../../model/permissions/caller.ts";
import type { Incident } from "../../../format/timeline/incident.ts";
import { byName, canOpenShell, type DeploymentRow, type ReplicaRow } from "../state/deployment-row.ts";
import { groupsOf, type Group } from "../state/groups.ts";
import type { FleetViewModel } from "../state/view-model.ts";
import { patternOf } from "./logs/log.ts";
import type { PagerState } from "./logs/pager.ts";
import { sorted, type Sort } from "./sorting.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { Release } from "../../../model/deployment/release.ts";
import type { UndoPreview, UndoTarget } from "../page-messages.ts";

type Key = DeploymentRow["key"];

/** The deployment that an action applies to. */
export type Target = Pick<DeploymentRow, "key" | "label">;

export interface Fleet {
  readonly viewModel: FleetViewModel;
  readonly stories: {
    /** Returns the deployment's timeline, newest first. */
    timeline(deployment: DeploymentName): readonly Incident[];
    hasGap(deployment: DeploymentName): boolean;
  };
  readonly self: SelfView;
  /** The watched namespace, or undefined for all namespaces. */
  readonly namespace: string | undefined;
  /** Set while no node responds. `viewModel` then shows the last known state. */
  readonly silence: { readonly forMs: number; readonly reason: string } | undefined;
  /** Adds `--host` or `--context` to the commands that a hint suggests. */
  readonly aimed: (advice: string) => string;
}

export type Page =
  "fleet" | "matrix" | "deployment" | "manifest" | "releases" | "machines" | "promises" | "entrance" | "keys";

export interface State {
  readonly fleet: Fleet;
  readonly page: Page;
  /** The selected deployment, stored by name rather than by index because rows get reordered. */
  readonly selected: DeploymentName | undefined;
  readonly replica: number | undefined;
  /** The filter text for the deployment list. */
  readonly find: string;
  /** Undefined for the default order, which has problems first. */
  readonly sort: Sort | undefined;
  /** The content of the manifest page. */
  readonly manifest: Manifest | undefined;
  /** The content of the releases page. */
  readonly releases?: Releases | undefined;
  /** The scroll offsets of a long page and of a wide matrix. */
  readonly firstLine: number;
  readonly firstMachine: number;
  /** The open log, which is shown instead of the page. */
  readonly logs: Logs | undefined;
  /** The active prompt, which occupies the footer and receives all keys. */
  readonly prompt: Prompt | undefined;
  /** A message that occupies the footer until the next key. */
  readonly notice: Notice | undefined;
}

export interface Notice {
  readonly text: string;
  readonly isBad: boolean;
}

export interface Manifest {
  readonly label: string;
  /** The watch's `specTag` when the manifest was requested. Another tag means that the spec has changed. */
  readonly specTag: string | undefined;
  /** The lines without the values that may hold passwords. */
  readonly redacted: readonly string[];
  readonly full: readonly string[];
  readonly isRevealed: boolean;
}

export interface Releases {
  /** The application. Replacing this object restarts the polling. */
  readonly key: Key;
  /** Newest first. */
  readonly list?: readonly Release[];
  /** The number of the selected release. Defaults to the newest. */
  readonly selected?: number | undefined;
  readonly problem?: string | undefined;
}

/** A pending request for the plan of an undo. Any key cancels the request. */
export interface PlanLoad {
  readonly kind: "load";
  readonly purpose: "plan";
  readonly target: UndoTarget;
}

export interface ReleaseUndo extends UndoPreview {
  readonly kind: "undo-release";
  readonly target: UndoTarget;
}

/** Identifies a log. Replacing this object restarts the log stream. */
export interface LogSource {
  readonly key: Key;
  readonly label: string;
  readonly replicas: number;
  /** Undefined selects the first container. */
  readonly container: string | undefined;
  /** Whether to show the last failed run instead of the running replicas. */
  readonly isEnded: boolean;
  /** Undefined selects all versions. */
  readonly version?: number | undefined;
}

export interface Logs extends PagerState {
  readonly source: LogSource;
  /** The version numbers, newest first. */
  readonly versions: readonly number[];
  /** The notes about missing nodes, or "". */
  readonly warning: string;
  readonly containers: readonly string[];
  readonly isLoading: boolean;
  readonly problem: string | undefined;
}

export interface Undo extends Target {
  readonly kind: "undo";
  /** The deployment when the prompt opened. */
  readonly view: DeploymentView;
  /** The version to restore. The current version's number cancels a held update. */
  readonly to: number;
  /** A warning that GitOps or Helm can revert the rollback. */
  readonly revertWarning: string | undefined;
  /** The version that the latest rollback replaced. */
  readonly undone?: number | undefined;
}

/**
 * A change that awaits confirmation. All parameters are fixed when the prompt opens, so the user confirms
 * exactly what was shown even if the fleet changes meanwhile.
 */
export type Change =
  | {
      readonly kind: "scale";
      readonly key: Key;
      readonly label: string;
      readonly from: number;
      readonly to: number;
    }
  | { readonly kind: "restart"; readonly key: Key; readonly label: string }
  | Undo;

/** A pending request for a deployment's spec and versions. Any key cancels the request. */
export interface Load extends Target, Pick<Manifest, "specTag"> {
  readonly kind: "load";
  readonly purpose: "manifest" | "undo";
}

export interface NamespacePrompt {
  readonly kind: "namespace";
  readonly text: string;
  /** The namespaces that the user can choose from. Undefined while they are being listed. */
  readonly names: readonly string[] | undefined;
  /** The index of the selected choice. */
  readonly at: number;
}

export type Prompt =
  { readonly kind: "find" | "search" } | NamespacePrompt | Load | PlanLoad | Change | ReleaseUndo;

export function isChange(prompt: Prompt | undefined): prompt is Change {
  return prompt?.kind === "scale" || prompt?.kind === "restart" || prompt?.kind === "undo";
}

export type Effect =
  | Change
  | ReleaseUndo
  | Load
  | PlanLoad
  | { readonly kind: "watch"; readonly namespace: string | undefined }
  | { readonly kind: "shell"; readonly key: Key; readonly replica: number; readonly title: string }
  | { readonly kind: "quit" | "suspend" | "redraw" | "list-namespaces" };

export interface Stepped {
  readonly state: State;
  readonly effect?: Effect;
}

export function firstState(fleet: Fleet): State {
  return withFleet(
    {
      fleet,
      page: "fleet",
      selected: undefined,
      replica: undefined,
      find: "",
      sort: undefined,
      manifest: undefined,
      firstLine: 0,
      firstMachine: 0,
      logs: undefined,
      prompt: undefined,
      notice: undefined,
    },
    fleet,
  );
}

/**
 * Returns the state with new fleet data. Initially the first row is selected, and from then on the selection
 * follows that deployment's name. So if a new row is inserted above the selection, the next key still acts on
 * the same deployment.
 */
export function withFleet(state: State, fleet: Fleet): State {
  const next = { ...state, fleet };
  if (!fleet.viewModel.isSynced) return next;
  const selected = selectedRow(next)?.name ?? state.selected;
  if (selected === state.selected) return next;
  return { ...next, selected, replica: undefined, page: state.page === "deployment" ? "fleet" : state.page };
}

const applicationKinds = { files: "", helm: " (Helm)", gitops: " (GitOps)" } as const;

/** Returns the deployment's application, such as `shop (Helm)`. The text is not sanitized. */
export function formatApplication({ application }: DeploymentRow): string | undefined {
  return application && `${application.name}${applicationKinds[application.kind]}`;
}

/**
 * Returns the list's groups, with those that need attention first. A sorted or filtered list ranks all
 * deployments together and has no groups, and neither has a fleet without applications.
 */
export function listedGroups({ fleet: { viewModel }, find, sort }: State): readonly Group[] | undefined {
  if (find !== "" || sort !== undefined || viewModel.rows.every((row) => row.application === undefined))
    return undefined;
  const groups = groupsOf(viewModel.rows);
  const needing = groups.filter(({ rows }) => rows[0]?.needsAttention);
  return [...needing, ...groups.slice(needing.length).toSorted((a, b) => byName(a.key, b.key))];
}

/** Returns the deployments that match `find` by name, application, image, label, node or host. */
export function listedRows(state: State): readonly DeploymentRow[] {
  const { fleet, find, sort } = state;
  const pattern = patternOf(find);
  if (pattern === undefined)
    return listedGroups(state)?.flatMap(({ rows }) => rows) ?? sorted(fleet.viewModel.rows, sort);
  const named = fleet.viewModel.rows.filter(({ label }) => pattern.test(label));
  const others = fleet.viewModel.rows.filter(
    (row) =>
      !pattern.test(row.label) &&
      [
        formatApplication(row) ?? "",
        ...row.images,
        ...row.labels,
        ...row.on,
        ...row.names.map(({ name }) => name),
      ].some((text) => pattern.test(text)),
  );
  return sorted([...named, ...others], sort);
}

export function selectedRow(state: State): DeploymentRow | undefined {
  const rows = listedRows(state);
  return rows.find(({ name }) => name === state.selected) ?? rows[0];
}

/** Returns the replicas in which a shell can be opened. */
export function enterable({ replicas }: DeploymentRow): readonly ReplicaRow[] {
  return replicas.filter(canOpenShell);
}

export function selectedReplica(state: State, row: DeploymentRow): ReplicaRow | undefined {
  const all = enterable(row);
  return all.find(({ replica }) => replica === state.replica) ?? all[0];
}
