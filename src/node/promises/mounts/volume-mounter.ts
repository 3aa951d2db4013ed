/** The interface between the supervisor's steps `mount` and `unmount` and each kind of volume that needs them. */
import type { CohortRef, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { VolumeMount } from "../../../model/deployment/template.ts";
import type { PromiseId } from "../../../model/ids.ts";

/** Every method is idempotent, and does nothing for a promise without volumes of the mounter's kind. */
export interface VolumeMounter {
  /**
   * Mounts the promise's volumes before its first container is created. An exclusive replica has its lease by
   * then. A new agent repeats the call for a running replica, and the mounter adopts the mount. After a
   * rejection, the replica waits, shows the error's message, and retries.
   */
  mount(terms: PromiseTerms, signal: AbortSignal): Promise<void>;
  /** Returns the host directory of a volume, or undefined for another kind. Rejects if it is not mounted. */
  directory(terms: PromiseTerms, mount: VolumeMount): Promise<string | undefined>;
  /** Fails waiting I/O. Called when a killed container does not exit, as its processes wait in the kernel. */
  abort(terms: PromiseTerms): Promise<void>;
  /** Called once the promise's containers are removed, also when the machine shuts down. */
  unmount(terms: PromiseTerms): Promise<void>;
  /** Unmounts the volumes of all promises except these. Called when the agent starts. */
  retain(promises: readonly PromiseTerms[]): Promise<void>;
}

/** The promise table's services for a mounter. */
export interface MounterHost {
  cohortOf(promise: PromiseId): CohortRef | undefined;
  /**
   * Reports that a mount has become unusable. The supervisor kills and removes the containers, and unmounts.
   * It then mounts again if the restart policy allows another start.
   */
  mountFailed(promise: PromiseId, cause: string): void;
}
