/** The API for deployments and jobs. */
import type { HistoryEvent } from "../model/event.ts";
import type { Pin, TagAnswer } from "../model/images/pin.ts";
import type { RunsView, RunChange } from "../model/jobs/job.ts";
import type { ListedDeployment } from "../model/listed-deployment.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";
import type { Confinement } from "../model/rights/confinement.ts";
import type { SpecVersion } from "../model/spec-version.ts";
import type { DeploymentSpec } from "../model/spec.ts";
import type { DeclaredOrder } from "../model/version-order.ts";
import type { CohortView, DeploymentView } from "../model/views.ts";
import type { WriteAnswer, WriteOptions } from "./writes.ts";

/** Which deployment, as users name it. */
export interface DeploymentKey {
  readonly namespace: string;
  readonly name: string;
}

export interface VersionOptions extends WriteOptions {
  /** What tags of the spec mean now; the others keep their meaning. */
  readonly pins?: readonly Pin[];
}

export interface DeclareOptions extends VersionOptions, DeclaredOrder {
  /** Refuse with `already-exists` when the deployment exists (`run`); otherwise update it (`apply`). */
  readonly createOnly: boolean;
  /** Refuse with `changed` unless the deployment is still declared so; with `not-found` when it is gone. */
  readonly basis?: SpecVersion;
}

export interface HistoryQuery {
  readonly follow: boolean;
  /** The log index to begin at. */
  readonly sinceIndex: number;
  /** Of the events that there are from there on, only the last so many. */
  readonly tail?: number | undefined;
  readonly signal: AbortSignal;
}

export type RolloutChange =
  /** To the last version that ran, or to that with the number. */
  { readonly kind: "undo"; readonly to?: number } | { readonly kind: "pause" } | { readonly kind: "resume" };

/** What users declare, and what its cohort knows of it. */
export interface DeploymentsApi {
  declare(spec: DeploymentSpec, options: DeclareOptions): Promise<Outcome<WriteAnswer, Problem>>;
  /** The spec as it would be declared: secret files sealed, and those without content as they are now. Changes nothing. */
  sealed(spec: DeploymentSpec, confinement?: Confinement): Promise<Outcome<DeploymentSpec, Problem>>;
  scale(key: DeploymentKey, replicas: number, options: WriteOptions): Promise<Outcome<WriteAnswer, Problem>>;
  /** New replicas of what is declared, one after the other; declaring the same again undoes nothing of it. */
  restart(key: DeploymentKey, options: VersionOptions): Promise<Outcome<WriteAnswer, Problem>>;
  /** What their registries say that tags mean now, within two seconds. Refused while no write could bring that. */
  tags(references: readonly string[]): Promise<Outcome<readonly TagAnswer[], Problem>>;
  /** Holds the version that comes out, lets it go on, or goes back to a former one. */
  steer(
    key: DeploymentKey,
    change: RolloutChange,
    options: WriteOptions,
  ): Promise<Outcome<WriteAnswer, Problem>>;
  /**
   * Founds its cohort anew from what is left of it, when most of its voters are lost. `mayRunTwice`: an exclusive one, too, which a machine
   * that is taken for lost may still run.
   */
  recover(
    key: DeploymentKey,
    mayRunTwice: boolean,
    confinement?: Confinement,
  ): Promise<Outcome<WriteAnswer, Problem>>;
  delete(key: DeploymentKey, options: WriteOptions): Promise<Outcome<WriteAnswer, Problem>>;
  /**
   * Gives up what a node that is not there any more has of the deployment, also of one that is deleted: its replicas start
   * elsewhere. `node` is a name, or the start of an id.
   */
  forgetData(key: DeploymentKey, node: string, options: WriteOptions): Promise<Outcome<undefined, Problem>>;
  /** The kept runs of a job, with the end of their output. Refused with `invalid-request` for a service. */
  runs(key: DeploymentKey): Promise<Outcome<RunsView, Problem>>;
  /** Begins or ends a run of a job; the answer's `run` has its number. */
  steerRun(
    key: DeploymentKey,
    change: RunChange,
    options: WriteOptions,
  ): Promise<Outcome<WriteAnswer, Problem>>;
  /** Those of a namespace, or of all namespaces. */
  list(namespace: string | undefined): Promise<readonly ListedDeployment[]>;
  /** Like `inspect`, but returns an unknown deployment instead of refusing. */
  find(key: DeploymentKey): Promise<Outcome<ListedDeployment, Problem>>;
  /** Refuses with `no-steward` when no member of the cohort responds. */
  inspect(key: DeploymentKey): Promise<Outcome<DeploymentView, Problem>>;
  cohort(key: DeploymentKey): Promise<Outcome<CohortView, Problem>>;
  /** History, oldest first; with `follow` it goes on until the signal aborts. */
  events(key: DeploymentKey, query: HistoryQuery): Promise<Outcome<AsyncIterable<HistoryEvent>, Problem>>;
}
