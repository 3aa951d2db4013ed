/**
 * What stands in a cohort's log. Every change of the replicated state is one of these; each is
 * validated when it is applied, so a repeated, late or contradicting one changes nothing.
 * All are plain data without Maps, undefined values or class instances: any codec can carry them.
 */
import type { RunChange } from "../../model/jobs/job.ts";
import type { LocksChange } from "./locks/apply-locks.ts";
import type { DueChange } from "./jobs/commands.ts";
import type { Advice } from "../../model/advice.ts";
import type { Confinement } from "../../model/rights/confinement.ts";
import type { NodeId, PromiseId } from "../../model/ids.ts";
import type { Obstacle } from "../../model/obstacle.ts";
import type { Prerequisites } from "../../model/order.ts";
import type { Pin } from "../../model/images/pin.ts";
import type { Refusal } from "../../model/placement.ts";
import type { InstanceReport } from "../../model/promise.ts";
import { oldestProtocol, protocolOfCopies, protocolOfSpec } from "../../model/protocol.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import type { SpecVersion } from "../../model/spec-version.ts";
import type { Branch, HeldInstance } from "../../model/ancestry.ts";
import type { OtherDeclaration } from "./lineages/apply-lineages.ts";
import type { AwaitedVersions, DeclaredOrder } from "../../model/version-order.ts";
import type { DataMove } from "./places/moved-homes.ts";
import type { StoreChange } from "./store/state.ts";
import type { ConfigCopy } from "../../model/config.ts";

/** On every command. */
export interface CommandStamp {
  /** Wall clock of the proposer, milliseconds since 1970. */
  readonly atMs: number;
  /** Who wants it: the proposing steward, or "user" for what a user asked for. */
  readonly actor: NodeId | "user";
  /** Counts the proposals of one steward in one term: how the proposer knows its own entry again. */
  readonly proposal: number;
}

/** A change that a user may request of an existing deployment. */
export type UserChange = AskedChange & Confinement;

type AskedChange =
  | RunChange
  /** Only in the cohort of a store. */
  | { readonly kind: "store"; readonly change: StoreChange }
  | (DeclaredOrder & {
      readonly kind: "declare";
      readonly spec: DeploymentSpec;
      readonly templateHash: string;
      /** Refuse with `already-exists` instead of updating. */
      readonly createOnly: boolean;
      /** Refuse with `changed` when the deployment is declared otherwise by then. */
      readonly basis?: SpecVersion;
      /** The current digests of the tags. Another image for the same template is another version. */
      readonly pins?: readonly Pin[];
      readonly keepsRunning?: true;
      /** The steward's to add: what was declared before can come back. */
      readonly keepsVersion?: true;
      /** The steward's to add: that a version was taken back is not told any more. */
      readonly endsFailure?: true;
    })
  /** `keepsRunning` is the steward's to add: of fewer replicas those that do not run go first. */
  | { readonly kind: "scale"; readonly replicas: number; readonly keepsRunning?: true }
  /** New replicas of what is declared already, as an update would bring them. */
  | { readonly kind: "restart"; readonly pins?: readonly Pin[] }
  /**
   * The data on this node is given up: its slots may start elsewhere, with what is there.
   */
  | { readonly kind: "forget-data"; readonly node: NodeId }
  | DataMove
  /** Back to a former version, the last one that ran unless `to` names another. The leader adds `keepsCopies`: see `versions/undo.ts`. */
  | { readonly kind: "undo"; readonly to?: number; readonly keepsCopies?: true }
  /** The newest versions of configs: the deployment takes those that are news to it. Logged only for a spec that names some. */
  | { readonly kind: "configs"; readonly copies: readonly ConfigCopy[] }
  /** No further replica gets another version until `resume`. */
  | { readonly kind: "pause" }
  | { readonly kind: "resume" }
  /**
   * A node has something of another lineage that yields to this one: what was declared there, or what still runs.
   * No user asks for this entry or the next.
   */
  | {
      readonly kind: "met";
      readonly node: NodeId;
      readonly from: Branch;
      readonly declared?: OtherDeclaration;
      readonly held: readonly HeldInstance[];
      /** Added by the leader: declarations also differ by `update`, `job`, `application` and `guarantee`. */
      readonly comparesSettings?: true;
    }
  /** Others know another cohort of the deployment, or a later state of this one, that most of its voters do not: from this epoch on it holds. */
  | { readonly kind: "hold"; readonly epoch: number }
  | { readonly kind: "delete" };

/** The version of the protocol that all have to know before this may be logged. */
export function protocolOfChange(change: UserChange): number {
  if (change.kind === "configs") return protocolOfCopies(change.copies);
  return change.kind === "declare" ? protocolOfSpec(change.spec) : oldestProtocol;
}

export type StewardChange =
  | DueChange
  /** The first entry of a new steward; it acts only once this is committed. */
  | { readonly kind: "steward"; readonly node: NodeId; readonly term: number }
  /**
   * New promises; their ids are given when the entry is applied. Each is void when its slot is
   * occupied, out of range, or the template is no longer the wanted one.
   */
  | {
      readonly kind: "award";
      readonly templateHash: string;
      readonly awards: readonly {
        readonly replica: number;
        readonly node: NodeId;
      }[];
      readonly reason: string;
    }
  /** What nodes said to awards. */
  | {
      readonly kind: "answer";
      readonly promised: readonly PromiseId[];
      readonly refused: readonly {
        readonly promise: PromiseId;
        readonly refusal: Refusal;
      }[];
    }
  /** What holders said about their instances. */
  | {
      readonly kind: "report";
      readonly batches: readonly {
        readonly node: NodeId;
        readonly reports: readonly InstanceReport[];
      }[];
    }
  /** These promises will not be kept: their slots are free at once. */
  | {
      readonly kind: "break";
      readonly promises: readonly PromiseId[];
      readonly reason: string;
      /** When their dead node was last heard. */
      readonly heardMs?: number;
    }
  /** Their node is back with these broken promises, and nobody has taken their slots. */
  | { readonly kind: "gone-on"; readonly node: NodeId; readonly reports: readonly InstanceReport[] }
  /** These promises are no longer wanted: their slots stay occupied until nothing of them is left. */
  | {
      readonly kind: "release";
      readonly promises: readonly PromiseId[];
      readonly reason: string;
    }
  /** Their replicas are to go, and serve until others do in their place. */
  | { readonly kind: "replace"; readonly replicas: readonly number[]; readonly reason: string }
  /** The others serve: the old ones go. */
  | { readonly kind: "replaced"; readonly replicas: readonly number[]; readonly reason: string }
  /** They stay after all. */
  | { readonly kind: "kept"; readonly replicas: readonly number[]; readonly reason: string }
  /** The wanted version does not come to run. Logged only where versions are kept, as the next one. */
  | { readonly kind: "failed"; readonly templateHash: string; readonly cause: string }
  /** It has run for a while in all replicas. */
  | { readonly kind: "settled"; readonly templateHash: string }
  /** Slots of a deployment that runs everywhere: one for each node that fits. */
  | { readonly kind: "fitted"; readonly slots: readonly number[] }
  /** A step by load, or news of being at `max`. Void unless `specVersion` and `from` still hold. Logged only for a spec with `scale`. */
  | {
      readonly kind: "sized";
      readonly specVersion: number;
      readonly from: number;
      readonly to: number;
      readonly loadPercent: number;
      readonly isOverloaded: boolean;
    }
  /** Nothing of these is left on their nodes. */
  | {
      readonly kind: "released";
      readonly promises: readonly PromiseId[];
      readonly reason: string;
    }
  /** Why slots stay empty; `key` names the set of reasons without their numbers. */
  | {
      readonly kind: "unplaceable";
      readonly key: string;
      readonly reasons: readonly string[];
      /** The same as data. */
      readonly obstacles?: readonly Obstacle[];
      /** The commands that the reasons name. Logged only beside `obstacles`. */
      readonly helps?: readonly Advice[];
    }
  | { readonly kind: "placeable" }
  | LocksChange
  /** Another voter is about to lead, and why. */
  | { readonly kind: "hand-over"; readonly to: NodeId; readonly reason: string }
  /** Others have been seen there, as `after` wants it: that is not asked again. Void for what it wants no more. */
  | { readonly kind: "reached"; readonly seen: Prerequisites; readonly versions?: AwaitedVersions }
  /** What has become of the `versions` that an update is held for; void when it is held for others by then. */
  | {
      readonly kind: "awaited";
      readonly versions: AwaitedVersions;
      readonly reached: readonly string[];
      /** Why the rest is still waited for. */
      readonly reasons: readonly string[];
      /** Why the update is taken back. */
      readonly failure?: string;
    }
  /** The consensus group has these voters now. */
  | { readonly kind: "voters-changed"; readonly voters: readonly NodeId[] };

/** On what a user has asked for. */
export interface RequestStamp {
  readonly requestId: string;
  /** The caller's name, for the history. */
  readonly by?: string;
  /** The steward's to add: answer and history keep their advice as data, beside its words. */
  readonly keepsAdvice?: true;
  /** Added by the leader: a replica that ended without an exit code counts as failed. */
  readonly checksEnds?: true;
  /**
   * Added by the leader: `specVersion` first rises to the number in the template's hash. That number is higher when the hash came
   * from another lineage, and the next restart or secret would get the same hash again, and so replace nothing.
   */
  readonly skipsUsedNumbers?: true;
}

/** What a steward proposes unasked. */
export type OwnChange =
  StewardChange | (Extract<UserChange, { kind: "forget-data" | "delete" }> & RequestStamp);

export type CohortCommand = (UserChange & RequestStamp & CommandStamp) | (StewardChange & CommandStamp);
