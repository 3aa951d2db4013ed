/**
 * The request and message types of the watch stream, which reports all changes in the fleet. Each message is
 * one line of JSON, and replaces the state that the client (the "reader") has for that object.
 * docs/internals/protocols/watch.md has the rules.
 */
import type { Dependencies } from "../deployment/start-order.ts";
import type { Programs } from "../deployment/programs.ts";
import type { RouteLine } from "./route.ts";
import type { HistoryEvent } from "../cohort/event.ts";
import type { DeploymentName } from "../ids.ts";
import type { NamespaceView } from "../network/network-views.ts";
import type { Outline } from "../problems/template-outline.ts";
import type { PortSpec } from "../deployment/spec.ts";
import type { UsageView } from "../usage/usage.ts";
import type { DeploymentView, NodeView } from "../views.ts";
import type { DocumentView } from "../storage/document.ts";
import type { Exposure } from "../network/reach.ts";

export const watchKinds = ["deployment", "node", "namespace", "event", "usage", "value", "document"] as const;
export type WatchKind = (typeof watchKinds)[number];

/** The default for a request that names no kinds. */
export const usualWatchKinds: readonly WatchKind[] = ["deployment", "node", "namespace"];

/** The heartbeat interval. A node sends a message on each watch stream at least this often. */
export const watchBeatMs = 1_000;
/** A watch client fails over to another node after this long without a message. */
export const watchSilenceMs = 4_000;

/**
 * The `version` of the last message for each object, by name. These versions are opaque: a client stores them
 * and never compares them.
 */
export type Versions = Readonly<Record<string, string>>;

/** The object versions that a client already has from earlier streams, whichever node served them. */
export interface KnownVersions {
  readonly deployment?: Versions;
  readonly node?: Versions;
  readonly namespace?: Versions;
  readonly route?: Versions;
  readonly event?: Versions;
  readonly value?: Versions;
  readonly document?: Versions;
}

export interface WatchRequest {
  /**
   * The kinds of object to watch. `route` cannot be combined with other kinds: a replica's stop waits for
   * route acks, so other messages must not delay route messages.
   */
  readonly kinds?: readonly (WatchKind | "route")[];
  /** The program whose routes to stream. Defaults to the calling replica's deployment. */
  readonly program?: string;
  /** Limits the stream to this namespace, with its deployments, their events and their containers' usage. */
  readonly namespace?: string;
  readonly have?: KnownVersions;
  /**
   * The number of past events to send for each history that is not in `have`. 0 sends only new events, and
   * the default is all retained events. A client that resumes after `synced` omits `tail`, because every
   * event that the client lacks is new.
   */
  readonly tail?: number;
}

/** A deployment without its spec, because commands, variables and files may contain passwords. */
export interface WatchedDeployment extends Omit<DeploymentView, "spec" | "epoch" | "freshness"> {
  /** The containers' images, in container order. */
  readonly images: readonly string[];
  readonly ports: readonly PortSpec[];
  readonly exposure?: Exposure;
  readonly labels: Readonly<Record<string, string>>;
  readonly programs?: Programs;
  readonly outline: Outline;
  /** The spec's fields of the same names. */
  readonly application?: string;
  readonly after?: Dependencies;
  /** An opaque text that changes with every change of the spec. */
  readonly specTag?: string;
}

export type DeploymentLine =
  | { readonly deployment: DeploymentName; readonly version: string; readonly is: WatchedDeployment }
  /** The directory has a tombstone for the deployment. The reader drops the name from `have.deployment`. */
  | { readonly deployment: DeploymentName; readonly gone: true };

/**
 * A node as the responding node sees it, keyed by its name. `fleetSize` is present if the stream lists only some
 * of the nodes. A node's first line is then no join, and `gone` is no removal from the fleet.
 */
export type NodeLine =
  | { readonly node: string; readonly version: string; readonly is: NodeView; readonly fleetSize?: number }
  | { readonly node: string; readonly gone: true; readonly fleetSize?: number };

export type NamespaceLine =
  | { readonly namespace: string; readonly version: string; readonly is: NamespaceView }
  | { readonly namespace: string; readonly gone: true };

/**
 * A message about a history event. The client stores each `version` in `have.event`, so that the next stream
 * resumes after that event.
 */
export type EventLine =
  | { readonly event: DeploymentName; readonly version: string; readonly is: HistoryEvent }
  /** Reports only the reader's position in a history for which no event is sent, as with `tail: 0`. */
  | { readonly event: DeploymentName; readonly version: string }
  /** The client has missed events between the previous message and the next one. */
  | { readonly event: DeploymentName; readonly missed: true }
  /** The deployment and its history are deleted. The reader drops the name from `have.event`. */
  | { readonly event: DeploymentName; readonly gone: true };

/**
 * A store value without its content, keyed by `NAMESPACE/STORE/KEY`. `version` is the value's own version.
 */
export type ValueLine =
  | {
      readonly value: string;
      readonly version: string;
      readonly is: { readonly bytes: number; readonly secret: boolean };
    }
  | { readonly value: string; readonly gone: true };

/** A document without its content, keyed by `NAMESPACE/NAME`. */
export type DocumentLine =
  | { readonly document: string; readonly version: string; readonly is: DocumentView }
  | { readonly document: string; readonly gone: true };

/** The fleet's resource usage, sent every two seconds. */
export interface UsageLine {
  readonly usage: UsageView;
}

/**
 * Marks the end of the initial state. The deployments in `unsure` have no reachable leader, so the client
 * keeps its possibly outdated state for them. The message is sent again whenever `unsure` changes.
 */
export interface SyncedLine {
  readonly synced: true;
  readonly unsure: readonly DeploymentName[];
  /** Like `unsure`, for stores, as `NAMESPACE/STORE`. Present only if the client watches values. */
  readonly unsureStores?: readonly string[];
  /**
   * Like `unsure`, for documents. Present only if the client watches documents. A document that the client
   * has never received appears under the name of its cohort.
   */
  readonly unsureDocuments?: readonly string[];
}

/** A heartbeat with the node's wall-clock time, in milliseconds since the Unix epoch. */
export interface BeatLine {
  readonly beat: number;
}

/** Over HTTP, a stream that the node closes ends with a line `{"problem": …}`, like every other stream. */
export type WatchLine =
  | DeploymentLine
  | NodeLine
  | NamespaceLine
  | EventLine
  | RouteLine
  | ValueLine
  | DocumentLine
  | UsageLine
  | SyncedLine
  | BeatLine;
