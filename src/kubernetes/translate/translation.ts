/** The input and the result of translating one namespace's objects into deployment specs. */
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { DataMove } from "../claims/binding.ts";
import type { PodCredentials } from "../pod-api/tokens.ts";
import type { Diagnostic, KubernetesObject, ObjectKey } from "../object.ts";

/** The deployment of a workload whose template is from an earlier translation, and whose pod template is unchanged. */
export interface KeptSpec {
  readonly spec: DeploymentSpec;
  /** The record has no `translation`. The template then publishes the ports of Services, and a Job never expires. */
  readonly isUnversioned: boolean;
  /** Whether a new template would run the workload again. */
  readonly runsOnce: boolean;
  /** Whether a ConfigMap or Secret has changed in a way that needs a new template. */
  readonly hasOldValues: boolean;
}

/** The facts about the fleet and the namespace's deployments that a translation depends on. */
export interface Compatibility {
  readonly podApi?: PodApi;
  /** With partial views, only a template can publish a port. */
  readonly hasPartialViews?: boolean | undefined;
  /** By the name of the workload. */
  readonly kept?: ReadonlyMap<string, KeptSpec>;
  /** The present specs by name, which show where the data of claims is. */
  readonly running?: ReadonlyMap<string, DeploymentSpec>;
  /** The unchanged Jobs and Pods that have ended. */
  readonly finished?: ReadonlySet<string>;
  /** The Jobs whose last run has failed. */
  readonly failed?: ReadonlySet<string>;
  /** Returns whether the field of a diagnostic had its value before this write. */
  readonly isStored: (field: Pick<Diagnostic, "object" | "path">) => boolean;
}

export interface PodApi {
  /** Set if an operator has enabled the API for the namespace's pods. */
  readonly credentials?: PodCredentials | undefined;
  /** For each running workload with an unchanged pod template: whether its pods have a token. */
  readonly running: ReadonlyMap<string, boolean>;
}

export interface TranslationInput {
  readonly compatibility?: Compatibility | undefined;
  /** All objects of one namespace, and any cluster-scoped objects. Their order has no effect on the specs. */
  readonly objects: readonly KubernetesObject[];
  /**
   * The old and new forms of the objects that a write changes or deletes. If set, the result covers only these
   * objects and the workloads that they may affect.
   */
  readonly changed?: readonly KubernetesObject[];
  /** Whether one object is created, or read, by itself. kubectl and Helm then go on to the next, even after a refusal. */
  readonly isAlone?: boolean;
}

export interface TranslatedWorkload {
  readonly key: ObjectKey;
  /** The validated spec, without `document` and `application`. */
  readonly spec: DeploymentSpec;
  /** Required objects or keys that do not exist, such as `secret/db`. The spec omits them, and must not run. */
  readonly missing: readonly string[];
  /** Describes the claims whose data is not yet in this workload's volumes. The spec must not run. */
  readonly awaitedData: readonly string[];
  readonly dataMoves: readonly DataMove[];
  /** Whether `missing` has a Job or Pod that must finish first. */
  readonly awaitsRun: boolean;
  /** Whether an update to this spec starts paused. */
  readonly isPaused: boolean;
  /** Whether `spec` has the stored template of an earlier translation. */
  readonly isKept: boolean;
  /** Whether one of the missing objects is a claim that is being deleted. */
  readonly hasDeletedClaim: boolean;
  /** Whether a claim is bound to a PersistentVolume, which is a path on the host. */
  readonly hasHostVolume: boolean;
}

export interface Translation {
  /** A workload whose spec cannot be computed has an error, and is absent here. */
  readonly workloads: readonly TranslatedWorkload[];
  readonly diagnostics: readonly Diagnostic[];
}
