/** The problems that a deployment can have, and their remedies. `diagnosis.ts` finds them. */
import type { Advice } from "./advice.ts";
import type { DeploymentName } from "../ids.ts";
import type { RunWait } from "../jobs/run-wait.ts";
import type { OpenRun } from "../jobs/open-run.ts";
import type { LimitCounts } from "./limit-hits.ts";
import type { Obstacle } from "../scheduling/unschedulable.ts";
import type { ReportedSymptom } from "./reported-problems.ts";
import type { CopiesView, VolumeWarning } from "../storage/replication.ts";
import type { DifferenceView } from "../storage/verification.ts";
import type { Run } from "../jobs/job.ts";

/**
 * The kind of response that a problem needs. `time`: work is in progress. `attention`: something is wrong, but may resolve itself.
 * `person`: a user must act.
 */
export const needs = ["time", "attention", "person"] as const;

export type Need = (typeof needs)[number];

/** A suggested fix that is not a single command. */
export type ManualStep =
  | { readonly kind: "declare-anew" | "declare-working" | "make-room" | "raise-limit" | "raise-max" }
  | { readonly kind: "apply-again" | "add-copy-node" | "apply-missing" | "verify-again" | "free-volume" }
  /** Returns to the earlier version, with or without the data of a backup. */
  | { readonly kind: "go-back" }
  /** Finds the intact one of two differing copies. `swap` makes the replica read the other copy. */
  | { readonly kind: "check-data"; readonly swap?: Advice }
  /** The fix (`next`) that a program suggests for a problem that it reports. */
  | { readonly kind: "follow-program"; readonly text: string }
  | { readonly kind: "start-node" | "fit-node" | "free-disk"; readonly nodeName: string }
  /** `data` is an argument of `volume restore`. */
  | { readonly kind: "restore-backup"; readonly data: string }
  | { readonly kind: "mend-awaited"; readonly names: readonly DeploymentName[] };

export type Help = Advice | ManualStep;

export interface OfReplica {
  readonly replica: number;
  readonly nodeName: string;
  readonly restarts: number;
  /** The affected container, if the replica has several. */
  readonly container?: string;
  /** The node's human-readable message. */
  readonly message?: string;
  /** The replica did not become ready within `scale.wait`, so its clients get errors. */
  readonly isTimedOut?: true;
}

interface OfPort {
  readonly port: number;
  readonly protocol: string;
  readonly address?: string;
}

/** The deployment's traffic that a node's firewall blocks. */
interface FirewallBlock {
  readonly nodeName: string;
  readonly chains: readonly string[];
  /** Whether inbound traffic to the deployment's published ports is blocked. */
  readonly stopsIn: boolean;
  /** Whether outbound traffic from the deployment's replicas is blocked. */
  readonly stopsOut: boolean;
}

export type CopyView = CopiesView["copies"][number];

export interface OneCopySymptom {
  readonly kind: "one-copy";
  readonly replica: number;
  /** The node of the only current copy that is up. */
  readonly nodeName: string;
  /** The copy that is most likely to become current next. */
  readonly second?: CopyView;
  readonly cause?: string;
}

interface OfPrimary {
  readonly replica: number;
  /** The primary's node. */
  readonly nodeName: string;
  readonly message: string;
}

export type CopiesSymptom =
  | OneCopySymptom
  | (OfPrimary & { readonly kind: "cannot-grow" | "verify-failed" })
  | (OfPrimary & { readonly kind: "volume-warning"; readonly warning: VolumeWarning["kind"] })
  /** Two copies are current, but the copy on `nodeName`, which should replace the second, does not sync. */
  | { readonly kind: "new-copy"; readonly replica: number; readonly nodeName: string; readonly cause: string }
  | { readonly kind: "copies-differ"; readonly replica: number; readonly difference: DifferenceView };

/** A warning about a replica that still works. */
export type ResourceSymptom = Pick<OfReplica, "replica" | "nodeName"> &
  (
    | { readonly kind: "throttled"; readonly container?: string }
    | {
        readonly kind: "volume-nearly-full";
        readonly volume: string;
        readonly resource: "space" | "inodes";
        /** The volume is a directory on the node's disk. */
        readonly isNodeDisk: boolean;
      }
  );

export type RunAtWork = Pick<Run, "number" | "begunMs" | "completed" | "completions" | "skipped">;

export type RunSymptom =
  | (Pick<Run, "number" | "result" | "reason" | "exitCode"> & { readonly kind: "run-failed" })
  /** A scheduled time was missed, or the scheduled run was stopped early. */
  | (Pick<Run, "number" | "result" | "reason" | "dueMs"> & { readonly kind: "run-missed" })
  | { readonly kind: "try-failed"; readonly number: number; readonly reason: string }
  | { readonly kind: "run-waits"; readonly wait: RunWait; readonly nowMs: number }
  /** `nowMs` is the time of the observation. */
  | (RunAtWork & { readonly kind: "run-overdue"; readonly nowMs: number });

/** The observed facts of a problem, by kind. */
export type Symptom =
  | RunSymptom
  | OpenRun
  | ReportedSymptom
  | CopiesSymptom
  | ResourceSymptom
  | { readonly kind: "no-member" | "no-steward" | "deleting" | "changing" | "paused" }
  | { readonly kind: "overloaded"; readonly max: number }
  | { readonly kind: "requests-failing"; readonly percent: number }
  | { readonly kind: "circle"; readonly circle: readonly DeploymentName[] }
  | { readonly kind: "awaits"; readonly reasons: readonly string[] }
  | { readonly kind: "missing"; readonly missing: string; readonly isStopped: boolean }
  | { readonly kind: "held"; readonly images: string; readonly reasons: readonly string[] }
  | (Obstacle & { readonly volumes?: readonly string[]; readonly outdatedOn?: readonly string[] })
  | { readonly kind: "updating"; readonly updated: number; readonly desired: number }
  | {
      readonly kind: "version-failed";
      readonly version: number;
      readonly templateHash: string;
      readonly cause: string;
      readonly isTakenBack: boolean;
      /** The update continues once the version's replicas are ready. */
      readonly isRetried?: true;
      /** The version has run on writable data, so only a user goes back. */
      readonly hasNewerData?: true;
      readonly wasHeld?: true;
    }
  | (OfReplica & { readonly kind: "lost" | "cannot-start" | "backoff" | "not-ready" })
  | (OfReplica & { readonly kind: "misplaced"; readonly misfit: string; readonly move?: Advice })
  | (OfReplica & { readonly kind: "moving" })
  | (OfReplica & { readonly kind: "starting"; readonly pulls: readonly string[] })
  | (OfReplica & { readonly kind: "failed"; readonly exitCode?: number })
  | (OfReplica & { readonly kind: "restarted"; readonly agoMs: number })
  | (OfReplica & LimitCounts & { readonly kind: "limited"; readonly agoMs: number })
  | (OfPort & { readonly kind: "port-taken"; readonly nodeName: string; readonly holder: string })
  | (FirewallBlock & { readonly kind: "firewall" })
  | (OfPort & { readonly kind: "port-nowhere" })
  | { readonly kind: "cut-off"; readonly nodeName: string; readonly from: readonly string[] };

export type DeploymentProblem = Symptom & { readonly needs: Need; readonly helps: readonly Help[] };
