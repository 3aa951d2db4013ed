/** What goes into the watch machine, and what comes out. docs/internals/protocols/watch.md has the invariants. */
import type { DeploymentName, GroupId, NodeId } from "../../model/ids.ts";
import type { NamespaceView } from "../../model/network/network-views.ts";
import type { UsageView } from "../../model/usage/usage.ts";
import type { NodeView } from "../../model/views.ts";
import type { Bookmark, Bulletin, Excerpt } from "../../model/bulletin.ts";
import type { Have, WatchKind, WatchLine } from "../../model/watch.ts";
import type { Origin } from "./position.ts";

export const watchTimes = {
  /** What comes in this time is looked at together. */
  sweepMs: 10,
  /** `synced` waits so long for a node that says nothing, and for the directory. */
  patienceMs: 1_000,
  /** A deployment without a steward is not `unsure` at once: most elections are over sooner. */
  graceMs: 3_000,
  /** Between two questions to the directory about one name: the pause doubles from the first to the last. */
  firstAskPauseMs: 100,
  lastAskPauseMs: 16_000,
  /** The same for a name that the guardians do not know, until they list it. */
  unknownAskPauseMs: 120_000,
  /** The directory is not queried for this long after a deployment has lost its steward. */
  electionMs: 2_000,
  /** A deleted deployment is remembered for longer than its members stay to tell its history. */
  forgetMs: 120_000,
} as const;

export type ReaderId = number;

export interface Wish {
  readonly kinds: readonly WatchKind[];
  /** Undefined: all. */
  readonly namespaces: readonly string[] | undefined;
  readonly have: Have;
  readonly tail: number | undefined;
}

/** A bulletin, and the member from which it is. */
export interface Sighting {
  readonly node: NodeId;
  readonly bulletin: Bulletin;
}

/** What the guardians said of a name. */
export interface Finding {
  readonly charter: (Origin & { readonly isDeleted: boolean }) | undefined;
  /** At least half of the guardians have answered. */
  readonly isMajority: boolean;
}

/** All there is of a kind. `isWhole`: what it lacks is gone. */
export interface Listing<View> {
  readonly items: ReadonlyMap<string, { readonly version: string; readonly is: View }>;
  readonly isWhole: boolean;
}

/** `awaited`: it has said nothing yet. `telling`: its first bulletins are coming. `whole`: they have come. */
export type SourceStage = "awaited" | "telling" | "whole";

export interface HistoryRead {
  readonly reader: ReaderId;
  readonly name: DeploymentName;
  readonly sighting: Sighting;
  readonly bookmark: Bookmark;
  readonly tail: number | undefined;
}

export type WatchInput =
  /** With the wall clock, for beats. */
  | { readonly kind: "timeout"; readonly wallMs: number }
  | { readonly kind: "open"; readonly reader: ReaderId; readonly wish: Wish }
  /** It has taken what it was told, and waits for more. */
  | { readonly kind: "ready"; readonly reader: ReaderId }
  | { readonly kind: "close"; readonly reader: ReaderId }
  | {
      readonly kind: "source";
      readonly node: NodeId;
      readonly stage: SourceStage;
      readonly bulletins: readonly Bulletin[];
      /** Cohorts that it does not speak for any more. */
      readonly withdrawn: readonly GroupId[];
    }
  /** Nothing that it has said holds any more. */
  | { readonly kind: "source-lost"; readonly node: NodeId }
  /** The deployments that the directory lists. */
  | { readonly kind: "census"; readonly names: readonly DeploymentName[] }
  /** One for each `ask`. */
  | { readonly kind: "found"; readonly name: DeploymentName; readonly finding: Finding }
  /** One for each `read`; undefined: the member did not answer. */
  | { readonly kind: "excerpt"; readonly read: HistoryRead; readonly excerpt: Excerpt | undefined }
  | { readonly kind: "nodes"; readonly listing: Listing<NodeView> }
  | { readonly kind: "namespaces"; readonly listing: Listing<NamespaceView> }
  | { readonly kind: "usage"; readonly usage: UsageView };

export type WatchEffect =
  /** Only after `ready`, and once for each. */
  | { readonly kind: "tell"; readonly reader: ReaderId; readonly lines: readonly WatchLine[] }
  | { readonly kind: "ask"; readonly name: DeploymentName }
  | { readonly kind: "read"; readonly read: HistoryRead }
  /** A deployment has come or gone. */
  | { readonly kind: "names-changed" };

export function namespaceIn(name: DeploymentName): string {
  return name.slice(0, name.indexOf("/"));
}
