/** The stored form of a Kubernetes object, and the interfaces through which writers change objects. */
import type { ObjectKey, Diagnostic, KubernetesObject } from "../object.ts";

/** The JSON in a document, or in a workload's `template.document`. */
export interface ObjectRecord {
  /** The object as sent, without defaults and status. The writer adds uid, generation and creation time. */
  readonly object: KubernetesObject;
  /** The fields that each manager set in its last server-side apply. */
  readonly managers?: Readonly<Record<string, unknown>>;
  /** For a workload: the required objects that do not exist, such as `secret/db`. */
  readonly missing?: readonly string[];
  /** The workload has lacked an object since its creation, so its deployment has no replicas. */
  readonly isHeld?: true;
  /** The workload has asked to pause its updates. */
  readonly isPaused?: true;
  /** The version of the translation that produced the template. Absent for the first version. */
  readonly translation?: number;
  /** For a ConfigMap or Secret: the workloads whose kept template cannot follow a change of this object. */
  readonly outdates?: readonly string[] | undefined;
  /** For an operator-only workload: the documents that it uses, which the agent protects from editors. */
  readonly sources?: readonly string[] | undefined;
  /** For an operator-only workload: a digest of the spec that it would have without the other workloads. */
  readonly ownDigest?: string | undefined;
}

export interface StoredObject extends ObjectRecord {
  /** A digest of `object` below 1,000,000, which every reader computes alike. */
  readonly revision: number;
  readonly application?: string | undefined;
}

export interface ObjectWrite {
  readonly stored: StoredObject;
  readonly isCreated: boolean;
  /** Warnings and notes. */
  readonly diagnostics: readonly Diagnostic[];
}

/** The error for an object that is invalid, or from which an invalid spec would follow. */
export class InvalidObject extends Error {
  readonly diagnostics: readonly Diagnostic[];

  constructor(diagnostics: readonly Diagnostic[]) {
    super(diagnostics.map(({ message }) => message).join("; "));
    this.diagnostics = diagnostics;
  }
}

export interface WriteOptions {
  /** Drops the change if it aborts before the first write, for example because the client has disconnected. */
  readonly signal?: AbortSignal;
  /** Set if a second run of the change would apply it twice, as with a JSON patch that appends. */
  readonly isCumulative?: boolean;
  readonly dryRun?: boolean;
}

/** Reads and writes single objects with one client's permissions. Throws InvalidObject and ProblemError. */
export interface ObjectStore {
  /** Reads from the object's cohort. Returns undefined only if the object is known not to exist. */
  get(key: ObjectKey): Promise<StoredObject | undefined>;
  /** Stores the validated record that `update` returns. Calls `update` again after a concurrent write. */
  write(
    key: ObjectKey,
    // With `isReplaceable`, even immutable fields may change.
    update: (current: StoredObject | undefined, isReplaceable?: boolean) => ObjectRecord,
    options?: WriteOptions,
  ): Promise<ObjectWrite>;
  /** Returns undefined if the object does not exist. `check` throws if a precondition fails. */
  delete(
    key: ObjectKey,
    options?: WriteOptions & { readonly check?: (current: StoredObject) => void },
  ): Promise<ObjectWrite | undefined>;
  /** Reconciles a namespace in the background, once, to repair a write that an earlier server left unfinished. */
  visit(namespace: string): void;
  /** Runs a namespace's pending reconciliation now. With `force`, reconciles even if none is pending. */
  flush(namespace: string, options?: { readonly force: boolean }): Promise<void>;
  /** Completes the pending reconciliations. Throws if the deployments do not reflect a write. */
  close(): Promise<void>;
}
