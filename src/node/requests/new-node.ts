/** The check that keeps a machine that has just joined from denying an object whose record it may still lack. */
import type { DeploymentId } from "../../model/ids.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { queryWitnesses, type WitnessPorts } from "../bootstrap/witnesses.ts";

export function unknownToNewNode(subject: string): Problem {
  return {
    code: "no-quorum",
    message: `cannot determine whether ${subject} exists: this node is new, and has not reached enough of its fleet's older machines`,
    next: "retry from another node, or when this node has joined",
  };
}

/** Returns an error if this node is new, unless half of the older machines confirm that the ID is unused. */
export async function newNodeProblem(
  ports: WitnessPorts,
  id: DeploymentId,
  subject: string,
): Promise<Problem | undefined> {
  const { expectsOlderMembers, isCutOff } = ports.membership.newcomer;
  const isUnused = !expectsOlderMembers || (!isCutOff && (await isUnusedByOlderNodes(ports, id)));
  return isUnused ? undefined : unknownToNewNode(subject);
}

async function isUnusedByOlderNodes(ports: WitnessPorts, id: DeploymentId): Promise<boolean> {
  const { responses, missing } = await queryWitnesses(ports, id);
  // A query of the whole fleet lists only the nodes that know a cohort.
  if (responses.length === 0) return missing === undefined;
  const kinds = responses.map(({ kind }) => kind);
  const count = (wanted: (typeof kinds)[number]): number => kinds.filter((kind) => kind === wanted).length;
  return count("cohort") === 0 && count("none") >= Math.max(1, count("silent"));
}
