/** The interface between the supervisor's steps `mount` and `unmount` and each kind of volume that needs them. */
import type { Cause } from "../../../model/causes/cause.ts";
import type { CohortRef, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { VolumeMount } from "../../../model/deployment/template.ts";
import type { PromiseId } from "../../../model/ids.ts";

/**
 * Every method is idempotent, and does nothing for a promise without volumes of the mounter's kind. `mount` is
 * called for every promise that has a volume, even a plain one. A promise's `mount` and `unmount` never overlap.
 * Add a mounter with `promiseTable.mounts.register`. `promiseTable.mounts` is also the `MounterHost`.
 */
export interface VolumeMounter {
  /**
   * Mounts the promise's volumes before its first container is created. An exclusive replica has its lease by
   * then. A new agent repeats the call for a running replica, and the mounter adopts the mount. After a
   * rejection, the replica waits, shows the error's message, and retries. `signal` aborts when the mount is no
   * longer needed, and when the agent exits. The call must then end soon, and leave the cleanup to `unmount`.
   */
  mount(terms: PromiseTerms, signal: AbortSignal): Promise<void>;
  /** Returns the host directory of a volume, or undefined for another kind. Rejects if it is not mounted. */
  directory(terms: PromiseTerms, mount: VolumeMount): Promise<string | undefined>;
  /** Ends any delay that the mounter adds after failures, because a user has restarted the replica. */
  resetBackoff?(terms: PromiseTerms): void;
  /** Fails waiting I/O. Repeated while a killed container does not exit, or `unmount` does not succeed. */
  abort(terms: PromiseTerms): Promise<void>;
  /**
   * Called once no container uses the volumes: after a release, completion, halt, expired lease or failed
   * mount. A new agent may call it without `mount`. After a rejection, the call is retried.
   */
  unmount(terms: PromiseTerms): Promise<void>;
  /**
   * Unmounts the volumes of all promises except these. Called when the agent starts. The mounter's other
   * calls wait for it, so it must not wait for another node or replica.
   */
  retain(promises: readonly PromiseTerms[]): Promise<void>;
  /** Called before `retain`, with the promises whose replicas were running when the previous agent ended. */
  inherit?(running: readonly PromiseTerms[]): Promise<void>;
}

/** A failure of `mount` that another node may not have. After a few, the node gives the promise back. */
export class MachineMountError extends Error {}

/** The promise table's services for a mounter. */
export interface MounterHost {
  cohortOf(promise: PromiseId): CohortRef | undefined;
  /**
   * Reports that a mount has become unusable. The supervisor kills the containers, and unmounts.
   * It then mounts again if the restart policy allows another start.
   */
  mountFailed(promise: PromiseId, cause: Cause): void;
}
