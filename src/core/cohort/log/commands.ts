/**
 * The entries of a cohort's Raft log. Every change to the replicated state is one of these commands. Each is
 * validated when it is applied, so a duplicate, late or conflicting command has no effect.
 *
 * Commands are plain data without Maps, undefined values or class instances, so any codec can encode them.
 */
import type { Discarded } from "../lineages/discarded-changes.ts";
import type { LostChange } from "../../../model/cohort/conflict.ts";
import type { Generation } from "../../../model/storage/replication.ts";
import type { Cause } from "../../../model/causes/cause.ts";
import type { LoggedDuration } from "../../../model/cohort/lease.ts";
import type { RunChange } from "../../../model/jobs/job.ts";
import type { LocksChange } from "../locks/apply-locks.ts";
import type { DueChange, JobTimeout } from "../jobs/commands.ts";
import type { Advice } from "../../../model/problems/advice.ts";
import type { Confinement } from "../../../model/permissions/confinement.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import type { Obstacle } from "../../../model/scheduling/unschedulable.ts";
import type { Dependencies } from "../../../model/deployment/start-order.ts";
import type { Pin } from "../../../model/images/pin.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { Programs } from "../../../model/deployment/programs.ts";
import type { SpecVersion } from "../../../model/deployment/spec-version.ts";
import type { Branch, Handover, HeldInstance } from "../../../model/cohort/ancestry.ts";
import type { AwaitedVersions, DeclaredOrder } from "../../../model/deployment/update-order.ts";
import type { DataMove } from "../scheduling/data-moves.ts";
import type { StoreChange } from "../store/state.ts";
import type { StorageChange } from "../storage/slot-storage.ts";
import type { PrimaryMove, SecondaryChange } from "../storage/apply-roles.ts";
import type { VersionPorts } from "../state.ts";
import type { CopyFallback } from "../storage/forget-copies.ts";
import type { Checkpoint } from "../../../model/history/chain.ts";
import type { KeepCopy, VerifyCopies } from "../storage/apply-verification.ts";
import type { EmbeddedConfig } from "../../../model/storage/sources.ts";
import type { JobState } from "../../../model/jobs/job-state.ts";
import type { RestoreData } from "../storage/restore-data.ts";
import type { ReserveStop } from "../../../model/deployment/disruption.ts";

/** Fields that every command has. */
export interface CommandStamp {
  /** Wall clock of the proposer, milliseconds since 1970. */
  readonly atMs: number;
  /** The proposing leader, or "user" for a user request. */
  readonly actor: NodeId | "user";
  /**
   * Sequence number among one leader's proposals in one term. The proposer recognizes its own entry by this
   * number.
   */
  readonly proposal: number;
}

/** A change that a user may request of an existing deployment. */
export type UserChange = RequestedChange & Confinement;

/** The spec according to a Raft member of another lineage. */
export interface OtherDeclaration {
  readonly spec: DeploymentSpec;
  readonly templateHash: string;
  readonly pins?: readonly Pin[];
  readonly isDeleted: boolean;
  readonly job?: JobState;
  /** Wall clock of the last change of the spec by a user. */
  readonly changedMs?: number;
  /** The images of each former version whose data a later version has opened. */
  readonly replacedImages?: readonly string[];
  /** The promises of the job's current attempts. Also the flag that makes the winner continue the runs. */
  readonly attempts?: readonly { readonly promise: PromiseId; readonly node: NodeId }[];
}

type RequestedChange =
  | RunChange
  /** Valid only in the cohort of a store. */
  | { readonly kind: "store"; readonly change: StoreChange }
  | (DeclaredOrder & {
      readonly kind: "declare";
      readonly spec: DeploymentSpec;
      readonly templateHash: string;
      /** Refuse with `already-exists` instead of updating. */
      readonly createOnly: boolean;
      /** Refuse with `changed` if the deployment's spec differs from `basis` when the entry is applied. */
      readonly basis?: SpecVersion;
      /** Current digests of the image tags. The same template with a different digest is a new version. */
      readonly pins?: readonly Pin[];
      readonly keepsRunning?: true;
      /** Added by the leader: keep the previous version for rollback. */
      readonly keepsVersion?: true;
      /** Added by the leader: stop reporting the last rollback. */
      readonly endsFailure?: true;
      /** Added by the receiving node or the leader: the ingresses must confirm the restrictions of the hosts. */
      readonly isUnconfirmed?: true;
    })
  /** Sent by a node: every ingress has applied the declaration at `index`. */
  | { readonly kind: "confirmed"; readonly index: number }
  /** The leader adds `keepsRunning`: when scaling down, remove replicas that are not running first. */
  | { readonly kind: "scale"; readonly replicas: number; readonly keepsRunning?: true }
  /** Replaces all replicas as in a rolling update, without changing the spec. */
  | { readonly kind: "restart"; readonly pins?: readonly Pin[] }
  /**
   * Abandons the volume data on `node`. The affected slots may then start on other nodes, with whatever data
   * those nodes have. A slot with replicated volumes follows its entry in `fallbacks`.
   */
  | {
      readonly kind: "forget-data";
      readonly node: NodeId;
      readonly fallbacks?: readonly CopyFallback[];
      /** Limits the change to the copies of one slot. */
      readonly onlyReplica?: number;
    }
  | RestoreData
  | PrimaryMove
  | VerifyCopies
  | KeepCopy
  | ReserveStop
  /** Releases a promise, so that its slot gets a new instance. */
  | { readonly kind: "replace-replica"; readonly promise: PromiseId }
  | DataMove
  /** Sent by a promise's node, not by a user. */
  | StorageChange
  /**
   * Rolls back to version `to`, by default the last one that ran. The leader adds `keepsCopies`, which makes
   * the restored template keep the current contents of configs and secrets (see `versions/undo.ts`).
   */
  | {
      readonly kind: "undo";
      readonly to?: number;
      readonly keepsCopies?: true;
      readonly resetsOrder?: true;
      readonly tiesBinds?: true;
    }
  /**
   * The latest config versions. The deployment adopts each version that is newer than the one in its spec.
   * Logged only if the spec uses configs. With `keepsLoaded`, a new version keeps the pins of loaded images.
   */
  | { readonly kind: "configs"; readonly copies: readonly EmbeddedConfig[]; readonly keepsLoaded?: true }
  /** Pauses the rolling update until `resume`. */
  | { readonly kind: "pause" }
  | { readonly kind: "resume" }
  /**
   * A node reports the spec or the running replicas of a losing lineage, to be merged into this lineage.
   * Agents send `met` and `hold` automatically; users send neither.
   */
  | {
      readonly kind: "met";
      readonly node: NodeId;
      readonly from: Branch;
      readonly declared?: OtherDeclaration;
      readonly held: readonly HeldInstance[];
      readonly isUnconfirmed?: true;
      /**
       * Added by the leader: differences in `update`, `job`, `application` and `guarantee` also count when
       * the two specs are compared.
       */
      readonly comparesSettings?: true;
      /** Makes an `everywhere` deployment add the slots of the replicas in `held`. */
      readonly addsSlots?: true;
      /** Added by the leader: a job keeps more runs of other lineages, also from before their last recovery. */
      readonly keepsRuns?: true;
      /** Added by the leader: a job's attempts in `held` run to their end. */
      readonly keepsAttempts?: true;
      /** Added by the leader: a conflict does not change what the version history says about a version. */
      readonly keepsOutcomes?: true;
      /** Added by the leader: this lineage's spec or the other's stays, and the remaining one is a conflict. */
      readonly prefers?: "own" | "other";
      readonly handover?: Handover;
    }
  /**
   * Raises this cohort's epoch, so that the cohort's state takes precedence. Logged when other nodes know a
   * competing cohort of the deployment, or know a later state of this cohort that most voters have lost.
   * With `discarded` or `lost`, records a conflict if the log lacks some of those changes.
   */
  | {
      readonly kind: "hold";
      readonly epoch: number;
      readonly discarded?: Discarded;
      readonly lost?: LostChange;
    }
  /** With `documentDigest`, refused with `changed` unless the template's document has that digest. */
  | { readonly kind: "delete"; readonly documentDigest?: string };

/** See `number-gap.ts`. Users see versions and tokens, so `all` is used only while a member is absent. */
export type NumberGap = "fences" | "all";

export type LeaderChange =
  | DueChange
  | JobTimeout
  | SecondaryChange
  /** The first entry of a new leader. The leader acts only after this entry is committed. */
  | {
      readonly kind: "steward";
      readonly node: NodeId;
      readonly term: number;
      /** A member whose history has no hashes computes them from this checkpoint. */
      readonly chain?: Checkpoint;
      readonly gap?: NumberGap;
    }
  /**
   * New promises, which get their IDs when the entry is applied. An award is ignored if its slot is occupied
   * or out of range, or if the template is outdated.
   */
  | {
      readonly kind: "award";
      readonly templateHash: string;
      readonly awards: readonly {
        readonly replica: number;
        readonly node: NodeId;
      }[];
      readonly reason: Cause;
      /** Awards the desired version although the update is paused, because that version has run on the data. */
      readonly protectsData?: true;
    }
  /** The nodes' responses to awards. */
  | {
      readonly kind: "answer";
      readonly promised: readonly PromiseId[];
      readonly refused: readonly {
        readonly promise: PromiseId;
        readonly refusal: Refusal;
      }[];
      /** Durations that the nodes have requested. */
      readonly leaseDurations?: readonly LoggedDuration[];
    }
  /** Replica status reports from nodes. */
  | {
      readonly kind: "report";
      readonly batches: readonly {
        readonly node: NodeId;
        readonly reports: readonly InstanceReport[];
      }[];
      readonly ties?: Ties;
      readonly opened?: VersionPorts;
    }
  /** Marks these promises as broken, which frees their slots immediately. */
  | {
      readonly kind: "break";
      /** Set if the lease has not expired: the generation of the copies on which the leader has decided. */
      readonly generation?: Generation;
      readonly promises: readonly PromiseId[];
      readonly reason: Cause;
      /** Time of the last contact with the dead node. */
      readonly heardMs?: number;
    }
  /** Reinstates broken promises whose node is back and whose slots are still free. */
  | { readonly kind: "gone-on"; readonly node: NodeId; readonly reports: readonly InstanceReport[] }
  /**
   * Starts to release these promises. Their slots stay occupied until the replicas are removed from their
   * nodes.
   */
  | {
      readonly kind: "release";
      readonly promises: readonly PromiseId[];
      readonly reason: Cause;
    }
  /** Starts to replace these replicas. Each keeps serving until its replacement serves. */
  | { readonly kind: "replace"; readonly replicas: readonly number[]; readonly reason: Cause }
  /** The replacements are serving, so the old replicas are released. */
  | { readonly kind: "replaced"; readonly replicas: readonly number[]; readonly reason: Cause }
  /** Cancels the replacement of these replicas. */
  | { readonly kind: "kept"; readonly replicas: readonly number[]; readonly reason: Cause }
  /**
   * The desired version has failed to run. Like `settled`, this is logged only if the deployment keeps a
   * version history.
   */
  | {
      readonly kind: "failed";
      readonly templateHash: string;
      readonly cause: Cause;
      readonly resetsOrder?: true;
      readonly tiesBinds?: true;
      /** A rollback could harm the data, so the entry applies as with `onFailure: wait`. */
      readonly protectsData?: true;
    }
  /** The desired version has run in all replicas for the monitoring period, so the update is complete. */
  | { readonly kind: "settled"; readonly templateHash: string }
  /** The slots of a deployment that runs on every node: one for each eligible node. */
  | { readonly kind: "fitted"; readonly slots: readonly number[] }
  /**
   * An autoscaling step, or a change in whether the load exceeds `max`. Ignored unless `specVersion` and
   * `from` are still current. Logged only for a spec with `scale`.
   */
  | {
      readonly kind: "sized";
      readonly specVersion: number;
      readonly from: number;
      readonly to: number;
      readonly loadPercent: number;
      readonly isOverloaded: boolean;
    }
  /** These replicas have been removed from their nodes. */
  | {
      readonly kind: "released";
      readonly promises: readonly PromiseId[];
      readonly reason: Cause;
    }
  /** Reasons why slots cannot be scheduled. `key` identifies the set of reasons, ignoring their counts. */
  | {
      readonly kind: "unplaceable";
      readonly key: string;
      readonly reasons: readonly Cause[];
      /** The reasons in structured form. */
      readonly obstacles?: readonly Obstacle[];
      /** The commands that the reasons suggest. Logged only together with `obstacles`. */
      readonly helps?: readonly Advice[];
    }
  | { readonly kind: "placeable" }
  | LocksChange
  /** Records an upcoming leadership transfer and its reason. */
  | { readonly kind: "hand-over"; readonly to: NodeId; readonly reason: Cause }
  /**
   * Dependencies that have met their `after` condition and are not checked again. A dependency that is no
   * longer in `after` is ignored.
   */
  | { readonly kind: "reached"; readonly seen: Dependencies; readonly versions?: AwaitedVersions }
  /**
   * Progress of the dependency `versions` that a held update waits for. Ignored if the update waits for other
   * versions when the entry is applied.
   */
  | {
      readonly kind: "awaited";
      readonly versions: AwaitedVersions;
      readonly reached: readonly string[];
      /** Reasons why the remaining dependencies are still awaited. */
      readonly reasons: readonly Cause[];
      /** Reason why the update is cancelled. */
      readonly failure?: Cause;
      readonly isUntried?: true;
    }
  /** The Raft group's new set of voters. */
  | { readonly kind: "voters-changed"; readonly voters: readonly NodeId[] };

/** Fields that every user request has. */
export interface RequestStamp {
  readonly requestId: string;
  /** The caller's name, for the history. */
  readonly by?: string;
  /**
   * Added by the leader: the response and the history keep their suggested commands as data as well as text.
   */
  readonly keepsAdvice?: true;
  /** Added by the leader: a replica that ended without an exit code counts as failed. */
  readonly checksEnds?: true;
  /**
   * Added by the leader: first raise `specVersion` to the spec version that the template hash contains. The
   * version in the hash is higher if the hash came from another lineage. Without this flag, the next restart
   * or secret rotation would produce the same hash and replace nothing.
   */
  readonly skipsUsedNumbers?: true;
  /** Added by the leader: additional replicas first get the slots that have data. */
  readonly opensData?: true;
  /** Added by the leader: the desired version has not passed its trial. */
  readonly isUntried?: true;
  /** Added by the leader: a conflict that the entry records stays open. */
  readonly opensConflict?: true;
  /** Added by the leader: the open conflicts end if the request succeeds. */
  readonly endsConflicts?: true;
  /** Added by the leader: the request uses up a spec version even if it changes nothing. */
  readonly restatesSpec?: true;
  /** Added by the leader: the spec's `programs` after the request, with the restrictions that its hosts must have. */
  readonly restricted?: Programs;
}

/** A change that the leader proposes without a user request. */
export type OwnChange =
  LeaderChange | (Extract<UserChange, { kind: "forget-data" | "delete" | "reserve-stop" }> & RequestStamp);

export type CohortCommand = (UserChange & RequestStamp & CommandStamp) | (LeaderChange & CommandStamp);

/** Data outside the template's volumes (scheduling/data-ties.ts). */
export interface Ties {
  /** The replicas whose slots now have data on their nodes. */
  readonly promises: readonly PromiseId[];
  readonly unnamedData: readonly string[];
}
