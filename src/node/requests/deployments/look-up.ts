/**
 * Lookup of the cohort record for a user's request, and the error if there is no record. Scripts take the
 * error "there is no deployment" to mean that the deployment was deleted, so a node returns that error only
 * when it is certain.
 */
import type { DeploymentKey } from "../../../api/deployments.ts";
import { requestsToInherit } from "../../../core/cohort/lineages/inherited-requests.ts";
import { nearestIds } from "../../../core/directory/nearest-nodes.ts";
import { directoryDefaults } from "../../../core/directory/protocol.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { compareCohortRecords, type CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import type { Ancestors } from "../../bootstrap/ancestors.ts";
import type { Directory, LookedUp } from "../../fleet/directory/directory.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { CohortMember } from "../../cohorts/cohort-member.ts";
import type { CohortMembers } from "../../cohorts/cohort-members.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { Witnessed } from "../../fleet/directory/read-result.ts";
import type { WitnessPorts } from "../../bootstrap/witnesses.ts";
import { newNodeProblem } from "../new-node.ts";

export interface LookUpPorts {
  readonly ancestors: Pick<Ancestors, "withQuorum">;
  readonly cohortMembers: Pick<CohortMembers, "of" | "createdOf">;
  readonly directory: Pick<Directory, "lookUp">;
  readonly discovery: Pick<Discovery, "sample" | "isOff" | "isPartial">;
}

/** Returns the record of the cohort that serves a deployment. As a partition heals, that is the side with the quorum. */
export async function lookUp(ports: LookUpPorts, deployment: DeploymentId): Promise<LookedUp> {
  const found = await lookUpHighest(ports, deployment);
  const ancestor = found.record && (await ports.ancestors.withQuorum(found.record));
  return ancestor === undefined ? found : { ...found, record: ancestor };
}

/**
 * Returns the cohort record of the highest rank. If this node is in the cohort and knows a leader, uses its own
 * copy of the record. If that copy is marked deleted, queries the directory nodes, because the deployment may
 * have been created again.
 */
async function lookUpHighest(ports: LookUpPorts, deployment: DeploymentId): Promise<LookedUp> {
  const member = ports.cohortMembers.of(deployment);
  // `isLiving` also checks the cohort's state, because a follower's copy of the record may not show a
  // deletion yet.
  if (member?.leader !== undefined && isLiving(member)) return { record: member.record, respondents: [] };
  const published = await ports.directory.lookUp(deployment);
  const { record } = published;
  // The directory nodes may be unreachable or not updated yet. So if this node is in the cohort, prefer its
  // own copy of the record when the directory has none, or has only the tombstone of an earlier deployment
  // with the same name, or has yet to learn of a recovery.
  const own = await ports.cohortMembers.createdOf(deployment);
  if (own?.state === undefined) return published;
  if (record?.deleted === false && own.record.ancestry?.first === undefined) return published;
  if (record !== undefined && compareCohortRecords(own.record, record) <= 0) return published;
  if (isLiving(own)) return { ...published, record: own.record };
  const tombstone = { ...own.record, deleted: true, requests: requestsToInherit(own.state) };
  return { ...published, record: tombstone, isOwnTombstone: record === undefined };
}

function isLiving({ record, state }: CohortMember): boolean {
  return !record.deleted && state?.status === "active";
}

export async function liveRecord(
  ports: LookUpPorts & WitnessPorts,
  key: DeploymentKey,
): Promise<Outcome<CohortRecord, Problem>> {
  const lookedUp = await lookUp(ports, deploymentIdOf(key.namespace, key.name));
  const { record } = lookedUp;
  return record?.deleted === false ? ok(record) : refused(await confirmedAbsence(ports, key, lookedUp));
}

/** Returns the nodes that would store the record if all machines were up, except those confirmed to be off. */
export function witnessesOf(
  discovery: LookUpPorts["discovery"],
  recordKey: string,
  { witnesses }: Witnessed,
): readonly MemberRecord[] {
  if (witnesses !== undefined) return witnesses.filter(({ id }) => !discovery.isOff(id));
  const members = discovery.sample().filter(({ id, status }) => status !== "left" && !discovery.isOff(id));
  const ids = members.map(({ id }) => id).toSorted();
  const nearest = nearestIds(recordKey, ids, directoryDefaults.directoryNodes);
  return members.filter(({ id }) => nearest.includes(id));
}

/**
 * Returns the names of the record's unresponsive witnesses, if too few responded to prove that the record is
 * absent. At least half of the witnesses must respond. Requiring a majority would make a two-node fleet
 * unusable while one machine is off.
 */
export function missingDirectoryNodes(
  discovery: LookUpPorts["discovery"],
  recordKey: string,
  read: Witnessed,
): readonly string[] {
  const witnesses = witnessesOf(discovery, recordKey, read);
  const silent = witnesses.filter(({ id }) => !read.respondents.includes(id));
  return 2 * silent.length <= witnesses.length ? [] : silent.map(({ name }) => name).toSorted();
}

/**
 * Returns the error for a missing deployment. Without a tombstone, the error is `not-found` only if enough
 * witnesses responded.
 */
export function absenceProblem(
  { discovery }: LookUpPorts,
  key: DeploymentKey,
  { record, ...read }: LookedUp,
): Problem {
  if (record !== undefined) return notFound(key);
  const names = missingDirectoryNodes(discovery, deploymentIdOf(key.namespace, key.name), read);
  if (names.length === 0) return notFound(key);
  return {
    code: "no-quorum",
    message: `cannot determine whether ${key.namespace}/${key.name} exists: its directory nodes cannot be reached (${names.join(", ")})`,
    ...advise`retry from another node, or when the listed nodes respond; if they are off: ${{ kind: "confirm-off" }}`,
  };
}

/** Like `absenceProblem`, for a request that needs the deployment. A new node also asks the older ones. */
export async function confirmedAbsence(
  ports: LookUpPorts & WitnessPorts,
  key: DeploymentKey,
  lookedUp: LookedUp,
): Promise<Problem> {
  const problem = absenceProblem(ports, key, lookedUp);
  if (problem.code !== "not-found" || lookedUp.record !== undefined) return problem;
  const id = deploymentIdOf(key.namespace, key.name);
  return (await newNodeProblem(ports, id, `${key.namespace}/${key.name}`)) ?? problem;
}

export function notFound({ namespace, name }: DeploymentKey): Problem {
  return {
    code: "not-found",
    message: `there is no deployment ${namespace}/${name}`,
    ...advise`${{ kind: "find-deployment", name }} lists the deployments of all namespaces`,
  };
}
