/**
 * The supervisor's in-memory state of a replica's mounted volumes. See "Mounts" in
 * docs/internals/protocols/supervisor.md.
 */
import type { Cause } from "../../../model/causes/cause.ts";
import { allVolumeMountsOf } from "../../../model/deployment/template.ts";
import type { Instant } from "../../machine.ts";
import type { PromiseEntry } from "../promises/records.ts";
import type { MountStepName } from "./protocol.ts";

export interface Mounts {
  /** `unsure` means that any of the volumes may be mounted: during a step, after its failure, or in a new agent. */
  state: "none" | "unsure" | "ready";
  inFlight: { readonly step: MountStepName; readonly since: Instant; isCancelled: boolean } | undefined;
  /** True from the decision to unmount until `unmount` has succeeded. */
  isClosing: boolean;
  /** The reason why the mounts are unusable. */
  brokenBy: Cause | undefined;
  /** True once a `mount` has begun to copy data. */
  hasCopied: boolean;
  /** The last failed step, until a step succeeds. */
  failure:
    | {
        readonly step: MountStepName;
        readonly count: number;
        readonly message: string;
        readonly retryAt: Instant;
      }
    | undefined;
  /** The operation that may be waiting for I/O, and the time of its start or of the last `abort-io`. */
  stall: { readonly of: "container" | "unmount"; readonly since: Instant } | undefined;
}

/**
 * Returns undefined for a replica without volumes. Only the node knows whether a volume needs a mount, and whether it
 * adds a volume for the image whose files must be exported first.
 */
export function createMounts({ terms }: PromiseEntry): Mounts | undefined {
  if (allVolumeMountsOf(terms.template).length === 0 && terms.mustExport !== true) return undefined;
  return {
    state: "none",
    inFlight: undefined,
    isClosing: false,
    brokenBy: undefined,
    hasCopied: false,
    failure: undefined,
    stall: undefined,
  };
}
