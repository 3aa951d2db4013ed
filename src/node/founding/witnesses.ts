/**
 * Whether an exclusive deployment may be founded here. On both sides of a cut two cohorts of one name could be, and both would run it. So
 * most of those have to answer who would keep its charter if every machine were up: two sides cannot both have most of them, and whoever
 * answers knows of a cohort that there is. Machines that joined a moment ago may not know it yet, and do not count.
 */
import { directoryDefaults } from "../../core/directory/protocol.ts";
import { nearestIds } from "../../core/directory/guardians.ts";
import { advise, brieflyForEach } from "../../model/advice-words.ts";
import type { DeploymentId, GroupId, NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/member.ts";
import type { Problem } from "../../model/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/spec.ts";
import { methods } from "../../wire/calls.ts";
import type { Peers } from "../peers/peers.ts";

export interface WitnessPorts {
  readonly peers: Peers;
  readonly membership: { everybody(): readonly MemberRecord[] };
}

const answerTimeoutMs = 400;
/** However many machines were added at once, some of these were there before. */
const askedMax = 256;

type Answer = Awaited<ReturnType<typeof charterAt>>;

/** Why it may not be; undefined when it may. `group`: the cohort that is in the making, when it has an id. */
export async function witnessObjection(
  { peers, membership }: WitnessPorts,
  {
    deployment,
    spec,
    group,
  }: { readonly deployment: DeploymentId; readonly spec: DeploymentSpec; readonly group?: GroupId },
): Promise<Problem | undefined> {
  if (spec.guarantee === undefined) return undefined;
  const members = membership.everybody().filter(({ status }) => status !== "left");
  const ids = members.map(({ id }) => id).toSorted();
  const asked = nearestIds(deployment, ids, askedMax);
  const answers = new Map<NodeId, Answer>();
  await Promise.all(asked.map(async (node) => answers.set(node, await charterAt(peers, node, deployment))));
  const name = deploymentName(spec);
  if ([...answers.values()].some((held) => !["silent", "new", "none", group].includes(held)))
    return { code: "conflict", message: `${name} exists already`, next: "run the command again" };
  const witnesses = asked.filter((node) => answers.get(node) !== "new").slice(0, directoryDefaults.guardians);
  const silent = witnesses.filter((node) => answers.get(node) === "silent");
  if (2 * silent.length < witnesses.length || witnesses.length === 0) return undefined;
  const names = silent.map((id) => members.find((one) => one.id === id)?.name ?? id).toSorted();
  return {
    code: "no-quorum",
    message: `${name} was not founded: it is exclusive, and may run where ${names.join(", ")} ${names.length === 1 ? "is" : "are"}`,
    ...advise`run the command again when these machines answer; for one that never comes back: ${brieflyForEach("forget-node", names)}`,
  };
}

/** The living cohort that the node knows. */
async function charterAt(
  peers: Peers,
  node: NodeId,
  deployment: DeploymentId,
): Promise<GroupId | "silent" | "new" | "none"> {
  try {
    const { group, isNew } = await peers.call(node, methods.cohortOf, { deployment }, answerTimeoutMs);
    return group ?? (isNew === true ? "new" : "none");
  } catch {
    return "silent";
  }
}
