/**
 * The messages between the web dashboard's page and its server. The page and the server come from the same
 * build, so the messages are not a public API and are not versioned.
 */
import type { LogOrigin } from "../../format/log-origin.ts";
import type { GitCommit, Release, UndoPlan } from "../../model/deployment/release.ts";
import type { StoresLine } from "../../model/storage/store.ts";
import type { HeldThere } from "../../client/waiting/drained.ts";
import type { OldCopyView } from "../../model/storage/volume-move.ts";
import type { NodeView, VolumeView } from "../../model/views.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { PastUsageView } from "../../model/usage/past-usage.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { SelfView } from "../../model/permissions/caller.ts";
import type { WatchLine } from "../../model/watch/stream.ts";
import type { CommandPrefixes } from "./command-prefixes.ts";
import type { ApplicationsLine, IngressLine, NetworkLine, BackupsLine } from "./state/dashboard-state.ts";

export interface Named {
  readonly namespace: string;
  readonly name: string;
}

/** The requests that the page may send, each as `POST /ask/NAME`. addons/ui/server/request-handlers.ts handles them. */
export interface PageRequests {
  /** Returns a deployment's whole retained history. The watch has only the latest events. */
  readonly history: { readonly given: Named; readonly answer: readonly HistoryEvent[] };
  /** Returns one hour of usage for each of the deployment's containers. `pastSeries` sums the usage. */
  readonly past: { readonly given: Named; readonly answer: PastUsageView };
  readonly scale: { readonly given: Named & { readonly replicas: number }; readonly answer: Notes };
  /** Restarts all replicas one by one, or the containers of one replica. */
  readonly restart: { readonly given: Named & { readonly replica?: number }; readonly answer: Notes };
  readonly details: { readonly given: Named; readonly answer: DeploymentDetails };
  /** Returns the volumes of a deployment, or of all deployments of an application. */
  readonly volumes: {
    readonly given: Named & { readonly isApplication: boolean };
    readonly answer: readonly VolumeUsage[];
  };
  /** Returns a warning if GitOps or Helm can revert a manual change. */
  readonly management: { readonly given: Named; readonly answer: Notes };
  readonly rollback: { readonly given: Named & { readonly to: number }; readonly answer: Notes };
  /** Returns the releases of the named application, newest first. */
  readonly releases: { readonly given: Named; readonly answer: readonly Release[] };
  readonly undoPreview: { readonly given: UndoTarget; readonly answer: UndoPreview };
  readonly undo: { readonly given: UndoTarget & Pick<UndoPreview, "digest">; readonly answer: Notes };
  /** Requests a run of a job. */
  readonly run: { readonly given: Named; readonly answer: Notes };
  readonly node: { readonly given: NamedNode; readonly answer: NodeView };
  readonly nodeData: { readonly given: NamedNode; readonly answer: NodeData };
  readonly drainStatus: { readonly given: NamedNode; readonly answer: DrainStatus };
  readonly drain: { readonly given: NamedNode; readonly answer: Notes };
  readonly uncordon: { readonly given: NamedNode; readonly answer: Notes };
}

/** An application, and the release to return to. Without `to`, the last release is undone. */
export interface UndoTarget extends Named {
  readonly to?: number | undefined;
}

/** The texts are not sanitized. */
export interface UndoPreview {
  readonly plan: UndoPlan;
  /** Identifies the plan, so that an undo runs only the plan that the user has confirmed. */
  readonly digest: string;
  /** A warning that GitOps will apply the release again. */
  readonly revertWarning: string | undefined;
}

interface NamedNode {
  readonly node: string;
}

/** The facts about a deployment that the watch does not include. The texts are not sanitized. */
export interface DeploymentDetails {
  readonly aliases: readonly string[];
  readonly volumes: readonly {
    readonly name: string;
    readonly targets: readonly string[];
    readonly kind: string;
  }[];
  /** `uses` has the variables and file paths that receive the secret. */
  readonly secrets: readonly {
    readonly name: string;
    readonly version: number | undefined;
    readonly uses: readonly string[];
  }[];
  /** The current version's images, with the versions of its configs and secrets. */
  readonly contents: string;
  readonly versions: readonly {
    readonly version: number;
    readonly author: string | undefined;
    readonly commit: GitCommit | undefined;
    /** The earlier version that a rollback has restored under this number. */
    readonly sameAs: number | undefined;
    /** The release that declared the version's template, and the names of the fields that it changed. */
    readonly release: { readonly number: number; readonly fields: readonly string[] } | undefined;
  }[];
  /** The reason why the commits are missing. */
  readonly commitsNote: string | undefined;
}

/** The texts are not sanitized. */
export interface VolumeUsage {
  readonly volume: string;
  /** The deployment that owns the volume. Undefined for a shared volume. */
  readonly owner: string | undefined;
  readonly kind: string;
  /** The deployments that mount the volume. */
  readonly users: readonly string[];
  /** The deployment whose state and backups cover the data. Undefined if the fleet does not keep the data. */
  readonly storedBy: string | undefined;
  readonly nodes: readonly string[];
  /** The sum for all replicas. Undefined if a node has not measured its part. */
  readonly usedBytes: number | undefined;
  /** Only a replicated volume has a size. */
  readonly sizeBytes: number | undefined;
}

export interface NodeData {
  readonly volumes: readonly VolumeView[];
  readonly oldCopies: readonly OldCopyView[];
}

export interface DrainStatus extends HeldThere {
  readonly notes: Notes;
}

/** Informational messages that the API returns with an accepted change. */
type Notes = readonly string[];

/** The current user, and the node that serves the requests. */
export interface DashboardUser extends SelfView {
  /** Whether changes to deployments and shells are allowed. False for a viewer and with `--read-only`. */
  readonly mayChange: boolean;
  readonly mayDrain: boolean;
  /** Whether the page shows every namespace. */
  readonly seesAll: boolean;
  readonly aims: CommandPrefixes;
}

/** An event that updates the page's `DashboardState`. */
export type FleetLine = WatchLine | NetworkLine | IngressLine | ApplicationsLine | StoresLine | BackupsLine;

/** A message on the `/watch` WebSocket. */
export type WatchMessage =
  /** A full snapshot that replaces the page's state. The last event in `whole` is `synced`. */
  | { readonly whole: readonly FleetLine[]; readonly onlooker: DashboardUser }
  | { readonly lines: readonly FleetLine[] }
  /**
   * The server cannot reach any agent. Until the next full snapshot, the server repeats this message once per
   * second and sends nothing else.
   */
  | { readonly lost: Problem };

/** The first message on the `/logs` WebSocket. */
export interface LogsRequest extends Named {
  /** Defaults to all replicas. */
  readonly replica?: number;
  /** Defaults to the first container. */
  readonly container?: string;
  readonly tail: number;
  /** If true, requests the log of the last failed run instead of following the current log. */
  readonly previous?: boolean;
  /** Defaults to all versions. */
  readonly version?: number;
}

export interface PageLogLine extends LogOrigin {
  readonly isNote?: true;
  readonly name?: string;
  readonly nodeName?: string;
  readonly replica: number;
  readonly stream: "stdout" | "stderr";
  readonly atMs: number;
  /** The raw text, including control characters. */
  readonly text: string;
}

export interface ShellSize {
  readonly columns: number;
  readonly rows: number;
}

/**
 * The first message on the `/shell` WebSocket. Later messages are terminal sizes, or keyboard input as
 * binary.
 */
export interface ShellRequest extends Named, ShellSize {
  /** Defaults to any running replica. */
  readonly replica?: number;
  readonly container?: string;
}

/** The last message of a log or shell stream. Only a shell has an `exitCode`. */
export type StreamEnd = { readonly problem: Problem } | { readonly ended: true; readonly exitCode?: number };

/** The text messages of `/logs` and `/shell`. The output of a shell is binary. */
export type StreamMessage =
  { readonly lines: readonly PageLogLine[] } | { readonly started: true } | StreamEnd;

/**
 * The WebSocket subprotocol. Browsers cannot set headers on a WebSocket, so the page sends its token as a
 * second subprotocol, `bearer.TOKEN`.
 */
export const subprotocol = "muster";

/** Size limit of a request body or a WebSocket message from the page. */
export const pageBytesMax = 64 * 1024;
