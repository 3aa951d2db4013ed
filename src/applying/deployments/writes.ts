/** Writes to deployments, and when each has come true. */
import type { WriteAnswer } from "../../api/writes.ts";
import type { JobSpec } from "../../model/jobs/job.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { waitUntilGone, wholeness, type WaitOptions } from "../../client/waiting/wait.ts";
import type { Key, Reached } from "../kind.ts";
import type { Note } from "../note.ts";
import type { Prerequisites } from "../../model/order.ts";

export interface DeploymentWrite {
  readonly kind: "deployment";
  readonly key: Key;
  readonly answer: WriteAnswer;
  /** Where a job was declared. */
  readonly job?: JobSpec | undefined;
  /** Beside those of the answer. */
  readonly notes?: readonly Note[];
  /** A new version in the place of another, where declarations wait for each other. `undoTo`: the version before, where going back is safe. */
  readonly update?: { readonly undoTo?: number };
  /** What that version is held for. */
  readonly awaits?: Prerequisites;
  /** It is to end: for good, or until it is scaled again. Undefined: it is to run as it is declared. */
  readonly end?: "deleted" | { readonly replicasBefore: number };
}

export async function deletion(client: MusterClient, key: Key): Promise<DeploymentWrite> {
  return { kind: "deployment", key, answer: await client.delete(key), end: "deleted" };
}

export function waitFor(
  client: MusterClient,
  { key, answer, end }: DeploymentWrite,
): (options: WaitOptions) => Promise<Reached> {
  if (end === "deleted") return (options) => waitUntilGone(client, key, answer, options).then(() => "gone");
  const whole = wholeness(client, key, answer);
  return async (options) => {
    const { running, desired, spec } = await whole(options);
    if (spec.job !== undefined)
      return spec.job.schedule === undefined && spec.replicas > 0 ? "completed" : "accepted";
    return running === 0 && desired > 0 ? "completed" : "running";
  };
}
