/**
 * One stream of all that changes in the fleet: what a reader asks for, and the lines that it gets.
 * A line replaces what the reader had of that name. docs/internals/protocols/watch.md has the rules.
 */
import type { Programs } from "./programs.ts";
import type { RouteLine } from "./route.ts";
import type { HistoryEvent } from "./event.ts";
import type { DeploymentName } from "./ids.ts";
import type { NamespaceView } from "./network/network-views.ts";
import type { Outline } from "./outline.ts";
import type { PortSpec } from "./spec.ts";
import type { UsageView } from "./usage/usage.ts";
import type { DeploymentView, NodeView } from "./views.ts";

export const watchKinds = ["deployment", "node", "namespace", "event", "usage", "value"] as const;
export type WatchKind = (typeof watchKinds)[number];

/** For a request that names no kinds. */
export const usualWatchKinds: readonly WatchKind[] = ["deployment", "node", "namespace"];

/** A node sends a line at least this often. */
export const watchBeatMs = 1_000;
/** After so long without a line a reader goes to another node. */
export const watchSilenceMs = 4_000;

/** By name, the `version` of the last line about it. A reader keeps versions as they are, and compares none. */
export type Versions = Readonly<Record<string, string>>;

/** What a reader has from earlier streams, of this node or of any other. */
export interface Have {
  readonly deployment?: Versions;
  readonly node?: Versions;
  readonly namespace?: Versions;
  readonly route?: Versions;
  readonly event?: Versions;
  readonly value?: Versions;
}

export interface WatchRequest {
  /** `route` stands alone: stops wait for its reader, so no other lines may hold that reader up. */
  readonly kinds?: readonly (WatchKind | "route")[];
  /** Whose routes. Absent: those of the caller, which is a replica. */
  readonly program?: string;
  /** Only this namespace, with its deployments, their events and their containers' usage. */
  readonly namespace?: string;
  readonly have?: Have;
  /**
   * Of each history that `have` does not name, only the last so many lines from before now; 0: only what comes.
   * Absent: all that is kept. A reader that resumes after `synced` leaves it out: what it lacks then is new.
   */
  readonly tail?: number;
}

/** A deployment without its spec: commands, variables and files may hold passwords. */
export interface WatchedDeployment extends Omit<DeploymentView, "spec" | "epoch" | "freshness"> {
  /** Of its containers, in their order. */
  readonly images: readonly string[];
  readonly ports: readonly PortSpec[];
  readonly labels: Readonly<Record<string, string>>;
  readonly programs?: Programs;
  readonly outline: Outline;
}

export type DeploymentLine =
  | { readonly deployment: DeploymentName; readonly version: string; readonly is: WatchedDeployment }
  /** The directory has its tombstone. The reader drops the name from `have.deployment`. */
  | { readonly deployment: DeploymentName; readonly gone: true };

/** By the node's name, as the answering node sees it. */
export type NodeLine =
  | { readonly node: string; readonly version: string; readonly is: NodeView }
  | { readonly node: string; readonly gone: true };

export type NamespaceLine =
  | { readonly namespace: string; readonly version: string; readonly is: NamespaceView }
  | { readonly namespace: string; readonly gone: true };

/** Each `version` goes into `have.event`: the next stream goes on with the line after it. */
export type EventLine =
  | { readonly event: DeploymentName; readonly version: string; readonly is: HistoryEvent }
  /** Only where the reader stands in a history of which it is told no line now, as with `tail: 0`. */
  | { readonly event: DeploymentName; readonly version: string }
  /** Lines between the last one and the next are lost. */
  | { readonly event: DeploymentName; readonly missed: true }
  /** The history has ended with its deployment. The reader drops the name from `have.event`. */
  | { readonly event: DeploymentName; readonly gone: true };

/** By `NAMESPACE/STORE/KEY`, without the content. `version` is the value's own. */
export type ValueLine =
  | {
      readonly value: string;
      readonly version: string;
      readonly is: { readonly bytes: number; readonly secret: boolean };
    }
  | { readonly value: string; readonly gone: true };

/** Every two seconds. */
export interface UsageLine {
  readonly usage: UsageView;
}

/**
 * Everything has been told once. No steward speaks for the deployments in `unsure`: what the reader has of them may be
 * out of date, and the reader keeps it. The line comes again whenever that list changes.
 */
export interface SyncedLine {
  readonly synced: true;
  readonly unsure: readonly DeploymentName[];
  /** The same for stores, as `NAMESPACE/STORE`. Only for a reader of values. */
  readonly unsureStores?: readonly string[];
}

/** The node's wall clock, milliseconds since 1970. */
export interface BeatLine {
  readonly beat: number;
}

/** Over HTTP a stream that the node ends has a last line `{"problem": …}`, as every other stream has. */
export type WatchLine =
  | DeploymentLine
  | NodeLine
  | NamespaceLine
  | EventLine
  | RouteLine
  | ValueLine
  | UsageLine
  | SyncedLine
  | BeatLine;
