/**
 * Protects unnamed data: files that a replica has written to a `VOLUME` of its image where no volume is
 * mounted. Such files are deleted with the replica. A request that replaces the replica as a side effect is
 * therefore refused, unless `discardUnnamed` is set.
 */
import type { Problem } from "../problems/problem.ts";
import { deploymentName } from "../deployment/spec.ts";
import type { PromiseView } from "../views.ts";
import { shortList } from "../short-list.ts";

export type UnnamedDataHolder = Pick<PromiseView, "namespace" | "name" | "replica" | "unnamedData">;

/** Maximum number of paths that are reported for one replica. */
export const unnamedPathsMax = 10;
const namedMax = 5;

/** Returns the refusal if one of the replicas has unnamed data. `action` is the subject of the message, such as "the move". */
export function unnamedDataProblem(
  action: string,
  replicas: readonly UnnamedDataHolder[],
): Problem | undefined {
  const places = replicas.flatMap(({ unnamedData = [], ...one }) =>
    unnamedData.map((path) => `${JSON.stringify(path)} of ${deploymentName(one)}/${one.replica}`),
  );
  if (places.length === 0) return undefined;
  return {
    code: "conflict",
    message: `${action} would destroy the files in ${shortList(places, namedMax)}: the image declares a VOLUME there, and no volume is mounted`,
    next: "copy the files out of the replica, mount a volume at that path and copy them back; or add --discard-unnamed to lose them",
  };
}

/** Returns the refusal if machines that count as alive have not reported their unnamed data. `action` is as in `unnamedDataProblem`. */
export function uncheckedDataProblem(action: string, machines: readonly string[]): Problem | undefined {
  if (machines.length === 0) return undefined;
  return {
    code: "unreachable",
    message: `${action} may destroy files in an image's VOLUME without a mount: ${shortList(machines, namedMax)} did not respond to the check for such files`,
    next: "try again when each machine responds or counts as dead; or add --discard-unnamed to lose any such files",
  };
}

export interface UnnamedDataReport {
  /** The replicas that have unnamed data. */
  readonly holders: readonly UnnamedDataHolder[];
  /** The names of the live machines that did not respond. */
  readonly unchecked: readonly string[];
}

/** Returns the warning for an action that removes all replicas except the first `kept`. */
export function unnamedDataWarning(
  action: string,
  { holders, unchecked }: UnnamedDataReport,
  kept = 0,
): string | undefined {
  const removed = holders.filter(({ replica }) => replica >= kept);
  return (unnamedDataProblem(action, removed) ?? uncheckedDataProblem(action, unchecked))?.message;
}
