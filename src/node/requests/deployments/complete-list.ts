/** Directory reads for a list that must fail rather than omit an entry. */
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { lookUp, missingDirectoryNodes, witnessesOf, type LookUpPorts } from "./look-up.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { WitnessList } from "../../fleet/witnesses/witness-list.ts";
import type { IndexCheck } from "../../fleet/directory/read-result.ts";

/** Returns a check that throws unless a node that normally stores an index has responded. */
export function indexCheck({ discovery }: LookUpPorts): IndexCheck {
  return (key, read) => {
    const witnesses = witnessesOf(discovery, key, read);
    if (witnesses.length > 0 && !witnesses.some(({ id }) => read.respondents.includes(id)))
      throw incompleteList(witnesses.map(({ name }) => name).toSorted());
  };
}

/** Returns the record of an index entry. Throws if it may exist on nodes that do not respond. */
export async function listedRecord(ports: LookUpPorts, id: DeploymentId): Promise<CohortRecord | undefined> {
  const { record, ...read } = await lookUp(ports, id);
  const silent = record === undefined ? missingDirectoryNodes(ports.discovery, id, read) : [];
  if (silent.length > 0) throw incompleteList(silent);
  return record;
}

/** Throws on the minority side of a long partition, whose member list has dropped the other side. */
export function refuseMinority(witnessList: Pick<WitnessList, "dropped" | "stored">): void {
  const dropped = witnessList.dropped().map(({ name }) => name);
  if (2 * dropped.length > (witnessList.stored()?.length ?? 0)) throw incompleteList(dropped.toSorted());
}

function incompleteList(silent: readonly string[]): ProblemError {
  return new ProblemError({
    code: "no-quorum",
    message: `cannot get a complete list of documents and deployments: the directory nodes ${silent.join(", ")} cannot be reached`,
    ...advise`retry when the listed nodes respond; if they are off: ${{ kind: "confirm-off" }}`,
  });
}
