/** The changes that `plan` reports, and the writes that `apply` reports, for each kind of declaration. */
import type { JobSpec } from "../model/jobs/job.ts";
import type { Difference } from "../manifest/differences.ts";
import type { Note } from "./note.ts";
import type { Dependencies } from "../model/deployment/start-order.ts";
import type { WriteResponse } from "../api/writes.ts";
import type { Key } from "./declared.ts";

/** The shared volume that a holder stands for. */
export interface VolumeSummary {
  readonly name: string;
  readonly copies: number;
  /** Undefined for a plain volume. */
  readonly storageBytes?: number;
}

export interface DeploymentChange {
  readonly kind: "deployment";
  readonly volume?: VolumeSummary;
  readonly namespace: string;
  readonly name: string;
  readonly action: "create" | "change" | "delete" | "none";
  /** Number of replicas that would be replaced because their template changes. */
  readonly replaced: number;
  readonly desired: number;
  readonly images: string;
  readonly job?: JobSpec;
  readonly fields: readonly Difference[];
  /** The published ports that another deployment already uses. */
  readonly takenPorts?: readonly { readonly port: string; readonly holder: string }[];
  readonly notes: readonly Note[];
  /** Step number, from 1, if changes depend on each other. Changes in the same step run in parallel. */
  readonly step?: number;
  /** The dependencies that the new version waits for. */
  readonly awaits?: Dependencies;
  /** The Kubernetes objects that the workload needs and that do not exist, such as `secret/db`. */
  readonly missing?: readonly string[];
  /** For a job: `once` if the new version will run, `again` if a failed or outdated run will be repeated. */
  readonly runs?: "once" | "again";
  /** The job's data was replaced after its last run. */
  readonly isOutdated?: true;
}

export interface DocumentChange extends Key {
  readonly kind: "document";
  readonly action: "create" | "change" | "delete" | "none";
  readonly fields: readonly Difference[];
  readonly notes: readonly Note[];
}

export interface DocumentWrite {
  readonly kind: "document";
  readonly key: Key;
  readonly response: { readonly changed: boolean; readonly notes: readonly string[] };
  readonly notes?: readonly Note[];
  readonly end?: "deleted";
}

/** The planned change to one object. The union has one member per kind. */
export type Change = DeploymentChange | DocumentChange;

export interface DeploymentWrite {
  readonly kind: "deployment";
  readonly key: Key;
  readonly volume?: VolumeSummary;
  readonly response: WriteResponse;
  /** The error that names the machines whose ingress has not confirmed the restrictions. */
  readonly unconfirmed?: Error;
  /** Set if the deployment is a job. */
  readonly job?: JobSpec | undefined;
  /** Notes in addition to those in the response. */
  readonly notes?: readonly Note[];
  /**
   * Set if a new version replaces another in an apply with dependencies. `undoTo` is the previous version, if
   * a rollback is safe.
   */
  readonly update?: { readonly undoTo?: number };
  /** The dependencies that the new version waits for. */
  readonly awaits?: Dependencies;
  /** The Kubernetes objects that the workload needs and that do not exist, such as `secret/db`. */
  readonly missing?: readonly string[];
  /** Set if the deployment was deleted or scaled to zero. Undefined if it should run as declared. */
  readonly end?: "deleted" | { readonly replicasBefore: number };
}

/** A write that the fleet has accepted. The union has one member per kind. */
export type Write = DeploymentWrite | DocumentWrite;
