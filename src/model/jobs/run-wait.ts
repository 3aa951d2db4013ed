/** The waits by which a job avoids doing its work twice. */
import type { OpenEnum } from "../open-enum.ts";

/** An attempt on a machine that is silent for this long counts as lost. */
export const silenceWaitMs = 5 * 60_000;
/** A minority of the fleet starts no attempt for this long. */
export const minorityWaitMs = 15 * 60_000;

export const runWaitKinds = ["silence", "minority", "merge"] as const;

/**
 * The reason why a job or a run-once replica waits.
 * - `silence`: a machine with an attempt does not respond.
 * - `minority`: the other side of a network partition may run the job.
 * - `merge`: a partition has healed, and the other side's runs have not arrived yet.
 */
export interface RunWait {
  readonly kind: OpenEnum<(typeof runWaitKinds)[number]>;
  /** The silent machine. */
  readonly nodeName?: string;
  /** The wall-clock time at which the wait ends by itself, if it does. */
  readonly untilMs?: number;
}

/** Marks a task of the tasks add-on. A task that can finish gets the same wait as a job's attempt. */
export const taskLabel = "muster.task";
