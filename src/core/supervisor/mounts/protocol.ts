/** The supervisor's inputs and effects for mounted volumes. */
import type { Cause } from "../../../model/causes/cause.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { PromiseId } from "../../../model/ids.ts";

export type MountStepName = "mount" | "unmount";

export interface MountEffect {
  readonly kind: "mounts";
  /**
   * - `mount` and `unmount` result in `mount-step-done` or `mount-step-failed`.
   * - `cancel` ends the `mount` in flight, which still has a result.
   * - `abort-io` fails the I/O that waits in the kernel, and has no result.
   */
  readonly action: MountStepName | "cancel" | "abort-io";
  readonly terms: PromiseTerms;
}

export type MountInput =
  | {
      readonly kind: "mount-step-done";
      readonly promise: PromiseId;
      /** Set by `mount` if all volumes are plain directories, which need no further steps. */
      readonly isPlain?: boolean;
    }
  | {
      readonly kind: "mount-step-failed";
      readonly promise: PromiseId;
      readonly message: string;
      /** True if another node may succeed. */
      readonly isMachineFault: boolean;
    }
  /** The `mount` in flight begins to copy data, which can take long. */
  | { readonly kind: "mount-copying"; readonly promise: PromiseId }
  /** A mount has become unusable. */
  | { readonly kind: "mount-broken"; readonly promise: PromiseId; readonly cause: Cause };
