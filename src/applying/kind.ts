/**
 * The interface that each kind of declaration (such as `deployment`) implements for `plan` and `apply`. An
 * implementation receives the declarations of all kinds, because declarations often depend on each other, and
 * selects its own.
 */
import type { DeclarationKind } from "../model/deployment/declaration.ts";
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import type { MusterClient } from "../client/muster-client.ts";
import type { WaitOptions } from "../client/waiting/wait.ts";
import type { Declared, Key } from "./declared.ts";
import type { SeveralWrites, Step } from "./batch-writes.ts";
import type { FileMessage } from "../kubernetes/files/file-object.ts";
import type { Change, Write } from "./changes.ts";
import type { GitCommit } from "../model/deployment/release.ts";
import type { Changes, ReleaseKey, StoredRelease } from "./releases/stored.ts";

/** The state that a write has reached. `accepted` means that the caller did not wait any further. */
export type Reached = "accepted" | "running" | "completed" | "gone";

/** Resolves with whether the deployments of these writes are running. May wait until they are. */
export type AreRunning = (writes: readonly Write[]) => Promise<boolean>;

export interface ReleaseOptions {
  readonly selection?: StoredRelease["selection"];
  /** Defaults to the caller's name. */
  readonly author?: string | undefined;
  readonly commit?: GitCommit | undefined;
  /** An apply with the same ID as the last release extends that release; an atomic one only until it has ended. */
  readonly id?: string | undefined;
  /** Writes nothing unless the release is recorded, and stops at the first refusal. The caller runs the undo. */
  readonly isAtomic?: boolean | undefined;
}

/** A deployment or document that an apply declares or prunes. */
export interface PendingChange {
  readonly spec: Key & { readonly application?: string };
  /** Returns its entry for the release, or no entry if the write would change nothing. */
  read(): Promise<Changes>;
}

export interface ApplyOptions {
  /** Records a release of each application that changes. */
  readonly release?: ReleaseOptions | undefined;
  /** Deletes orphaned deployments once all declared ones are running. */
  readonly prune?: boolean;
  /**
   * Replaces the default wait for running deployments before pruning. If the function returns false, nothing
   * is pruned, and the caller must report why.
   */
  readonly areRunning?: (writes: readonly Write[], releases: readonly ReleaseKey[]) => Promise<boolean>;
  /** Accepts an image that its registry lacks, as for a caller that waits and reports the failed pull. */
  readonly acceptsMissingImages?: true;
  /** Resolves all image tags again, and updates deployments whose tags point to new images. */
  readonly pull?: "always";
  /** The digests of images that were just built and loaded, by canonical name. Deployments are updated to them. */
  readonly built?: ReadonlyMap<string, string> | undefined;
  /** Receives the warnings and notes about Kubernetes objects, before the first write. */
  readonly onMessages?: ((messages: readonly FileMessage[]) => Promise<void>) | undefined;
}

export interface Plan {
  readonly changes: readonly Change[];
  /** The specs of the deployments, as they would be written. */
  readonly specs?: readonly DeploymentSpec[];
  /** Deployments that the files no longer declare, but that would not be deleted. */
  readonly left: readonly Key[];
  /** Errors that would prevent the whole apply. */
  readonly refusals: readonly Error[];
}

/** The writes that one kind must perform for an apply, before any has started. */
export interface Work {
  /**
   * Errors, such as an exceeded quota, that would stop the steps halfway. If there are any, nothing is
   * written.
   */
  readonly refusals: readonly Error[];
  readonly pending: readonly PendingChange[];
  /** The steps in execution order. */
  readonly steps: readonly Step[];
  /** True if the steps do not depend on each other. */
  readonly isConcurrent?: boolean;
  /** The order in which to report the writes, if it differs from the execution order. */
  readonly reportOrder?: readonly Key[];
  /**
   * Makes the writes that must follow all steps. Returns `written`, updated with the results of those writes.
   */
  finish(written: SeveralWrites): Promise<SeveralWrites>;
  readonly left: readonly Key[];
  /**
   * Deletes deployments that the files no longer declare. A deployment that blocks a new one (by port, volume
   * or quota) is replaced first. The rest are deleted only if `areRunning` returns true for the replacements.
   */
  prune(areRunning: AreRunning): Promise<SeveralWrites>;
  /** Errors for the declarations that stay blocked if nothing is pruned. */
  readonly heldUp: readonly Error[];
}

export interface Kind<K extends DeclarationKind> {
  /** Computes the changes without writing anything. */
  plan(client: MusterClient, declared: Declared, options: ApplyOptions): Promise<Plan>;
  /** Prepares the writes without performing them. */
  work(client: MusterClient, declared: Declared, options: ApplyOptions): Promise<Work>;
  /**
   * Returns a function that waits for the write to take effect. The returned function can be called again, to
   * detect failures since the previous call.
   */
  wait(client: MusterClient, write: Extract<Write, { kind: K }>): (options: WaitOptions) => Promise<Reached>;

  /** Formats the text after the name in a plan: `create, 2 replicas of web:1`. */
  formatChange(change: Extract<Change, { kind: K }>): string;
  /** Formats the text after the name once it is applied: `running, 2 replicas`. */
  formatWrite(write: Extract<Write, { kind: K }>, reached: Reached): string;
}
