/** The API for deployments and jobs. */
import type { HistoryEvent } from "../model/cohort/event.ts";
import type { Pin, ResolvedTag } from "../model/images/pin.ts";
import type { RunsView, RunChange } from "../model/jobs/job.ts";
import type { ListedDeployment } from "../model/deployment/listed-deployment.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { Confinement } from "../model/permissions/confinement.ts";
import type { SpecVersion } from "../model/deployment/spec-version.ts";
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import type { DeclaredOrder } from "../model/deployment/update-order.ts";
import type { CohortView, DeploymentView } from "../model/views.ts";
import type { WriteResponse, WriteOptions, WaitingClient } from "./writes.ts";
import type { Checkpoint } from "../model/history/chain.ts";
import type { Verification } from "../model/history/verification.ts";
import type { KeepCopyRequest, KeptCopyView, VerifyResponse } from "./volumes.ts";
import type { ReadOptions } from "./reads.ts";

/** The user-facing identifier of a deployment. */
export interface DeploymentKey {
  readonly namespace: string;
  readonly name: string;
}

export interface VersionOptions extends WriteOptions {
  /** Newly resolved digests for image tags in the spec. Tags that are not listed keep their digests. */
  readonly pins?: readonly Pin[];
}

export interface DeclareOptions extends VersionOptions, DeclaredOrder {
  /** Refuse with `already-exists` when the deployment exists (`run`); otherwise update it (`apply`). */
  readonly createOnly: boolean;
  /**
   * Expected current version. The write fails with `changed` if the deployment has another version, or with
   * `not-found` if it is gone.
   */
  readonly basis?: SpecVersion;
}

export interface ListOptions {
  /** Fail with `no-quorum` if unreachable directory nodes may know further deployments. */
  readonly complete?: boolean;
}

export interface HistoryQuery extends ReadOptions {
  readonly follow: boolean;
  /** The log index to begin at. */
  readonly sinceIndex: number;
  /** Returns only this many of the most recent matching events. */
  readonly tail?: number | undefined;
  readonly signal: AbortSignal;
}

export type RolloutChange =
  /** Rolls back to version `to`, or by default to the last version that ran. */
  | { readonly kind: "undo"; readonly to?: number }
  | { readonly kind: "pause" }
  | { readonly kind: "resume" }
  /** Ends one instance, so that its replica gets a new one. A disruption budget refuses with `conflict`. */
  | { readonly kind: "replace-replica"; readonly promise: string; readonly respectsBudget?: boolean };

/** Creates, changes and inspects deployments. */
export interface DeploymentsApi {
  declare(spec: DeploymentSpec, options: DeclareOptions): Promise<Outcome<WriteResponse, Problem>>;
  /**
   * Returns the spec as it would be stored, without changing anything. Secret files are encrypted ("sealed"),
   * and a file that the spec lists without content gets the content that is currently stored.
   */
  sealed(spec: DeploymentSpec, confinement?: Confinement): Promise<Outcome<DeploymentSpec, Problem>>;
  /** Checks permissions, agent versions, published ports and placement, without changing anything. */
  dryRun(spec: DeploymentSpec, confinement?: Confinement): Promise<Outcome<Record<string, never>, Problem>>;
  /** Checks the permissions and published ports of a rollback to the version `to`, without changing anything. */
  dryRunRollback(
    key: DeploymentKey,
    to: number,
    confinement?: Confinement,
  ): ReturnType<DeploymentsApi["dryRun"]>;
  scale(
    key: DeploymentKey,
    replicas: number,
    options: WriteOptions,
  ): Promise<Outcome<WriteResponse, Problem>>;
  /**
   * Starts a rolling restart with the current spec. Applying the same spec again does not undo the restart.
   */
  restart(key: DeploymentKey, options: VersionOptions): Promise<Outcome<WriteResponse, Problem>>;
  /**
   * Resolves image tags to digests at their registries, within two seconds. A tag that cannot be resolved
   * gets a `message` instead of a digest.
   */
  tags(
    references: readonly string[],
    loginsOf?: DeploymentKey,
  ): Promise<Outcome<readonly ResolvedTag[], Problem>>;
  /** Pauses, resumes or rolls back an update. */
  steer(
    key: DeploymentKey,
    change: RolloutChange,
    options: WriteOptions,
  ): Promise<Outcome<WriteResponse, Problem>>;
  /**
   * Recovers the cohort from its surviving members after quorum loss. An exclusive deployment is recovered
   * only with `mayRunTwice`, because its replicas may still run on a node that is presumed dead.
   */
  recover(
    key: DeploymentKey,
    mayRunTwice: boolean,
    caller?: Confinement & WaitingClient,
  ): Promise<Outcome<WriteResponse, Problem>>;
  delete(key: DeploymentKey, options: WriteOptions): Promise<Outcome<WriteResponse, Problem>>;
  /**
   * Abandons the deployment's volume data on a node that will not return, so that the replicas start
   * elsewhere. Also works for a deleted deployment. `node` is a name or an id prefix.
   */
  forgetData(
    key: DeploymentKey,
    node: string,
    options: ForgetDataOptions,
  ): Promise<Outcome<AbandonedView, Problem>>;
  /** Starts to compare the copies of one replica's replicated volumes, by default of every replica's. */
  verifyCopies(
    key: DeploymentKey,
    replica: number | undefined,
    options: WriteOptions,
  ): Promise<Outcome<VerifyResponse, Problem>>;
  /** Makes a replica continue from the chosen copy. The other copy becomes an old copy. */
  keepCopy(
    key: DeploymentKey,
    request: KeepCopyRequest,
    options: WriteOptions,
  ): Promise<Outcome<KeptCopyView, Problem>>;
  /**
   * Returns the runs in a job's history, each with the tail of its output. Fails with `invalid-request` for a
   * service.
   */
  runs(key: DeploymentKey, options?: ReadOptions): Promise<Outcome<RunsView, Problem>>;
  /** Starts or stops a run of a job. The response has the run number in `run`. */
  steerRun(
    key: DeploymentKey,
    change: RunChange,
    options: WriteOptions,
  ): Promise<Outcome<WriteResponse, Problem>>;
  /** Lists the deployments of one namespace, or of all namespaces. */
  list(namespace: string | undefined, options?: ListOptions): Promise<readonly ListedDeployment[]>;
  /**
   * Like `inspect`, but if no member of the cohort responds, returns an `UnknownDeployment` instead of an
   * error.
   */
  find(key: DeploymentKey): Promise<Outcome<ListedDeployment, Problem>>;
  /** Returns a deployment's state. Fails with `no-steward` if no member of its cohort responds. */
  inspect(key: DeploymentKey): Promise<Outcome<DeploymentView, Problem>>;
  cohort(key: DeploymentKey): Promise<Outcome<CohortView, Problem>>;
  /** Streams the history, oldest first. With `follow`, the stream stays open until the signal aborts. */
  events(key: DeploymentKey, query: HistoryQuery): Promise<Outcome<AsyncIterable<HistoryEvent>, Problem>>;
  /** Verifies the history's hash chain on every Raft member, and optionally against a checkpoint. */
  verifyEvents(key: DeploymentKey, against?: Checkpoint): Promise<Outcome<Verification, Problem>>;
}

export interface ForgetDataOptions extends WriteOptions {
  /** Changes nothing. The response then has `notes` for every kind of volume. */
  readonly isDryRun?: boolean;
}

export interface AbandonedView {
  /** For replicated volumes: the copy from which each affected replica continues, and what it loses. */
  readonly notes?: readonly string[];
}
