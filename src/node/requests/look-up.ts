/**
 * The charter that a user's request goes by, and what is said where there is none.
 * Scripts take "there is no deployment" for deleted, so only a node that can know says it.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import { nearestIds } from "../../core/directory/guardians.ts";
import { directoryDefaults } from "../../core/directory/protocol.ts";
import { advise, brieflyForEach } from "../../model/advice-words.ts";
import { compareCharters, type Charter } from "../../model/charter.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problem.ts";
import { deploymentIdOf } from "../../wire/digest.ts";
import type { Directory, LookedUp } from "../fleet/directory.ts";
import type { Membership } from "../fleet/membership.ts";
import type { Group } from "../cohorts/group.ts";
import type { Groups } from "../cohorts/groups.ts";

export interface LookUpPorts {
  readonly groups: Pick<Groups, "of" | "madeOf">;
  readonly directory: Pick<Directory, "lookUp">;
  readonly membership: Pick<Membership, "everybody">;
}

/** A member's own charter saves asking the guardians, unless it speaks of a deletion that something newer may follow. */
export async function lookUp(ports: LookUpPorts, deployment: DeploymentId): Promise<LookedUp> {
  const group = ports.groups.of(deployment);
  // A follower's charter may be older than the state it has applied.
  if (group?.steward !== undefined && isLiving(group)) return { charter: group.charter, heard: [] };
  const published = await ports.directory.lookUp(deployment);
  const { charter, heard } = published;
  if (charter !== undefined && !charter.deleted) return published;
  // The guardians may be out of reach, or be told in this moment. A member knows better than "there is none", and than
  // the tombstone of the one before.
  const own = await ports.groups.madeOf(deployment);
  if (own?.state === undefined) return published;
  if (charter !== undefined && compareCharters(own.charter, charter) <= 0) return published;
  return { charter: isLiving(own) ? own.charter : { ...own.charter, deleted: true }, heard };
}

function isLiving({ charter, state }: Group): boolean {
  return !charter.deleted && state?.status === "active";
}

export async function livingCharter(
  ports: LookUpPorts,
  key: DeploymentKey,
): Promise<Outcome<Charter, Problem>> {
  const lookedUp = await lookUp(ports, deploymentIdOf(key.namespace, key.name));
  const { charter } = lookedUp;
  return charter === undefined || charter.deleted ? refused(absence(ports, key, lookedUp)) : ok(charter);
}

/**
 * The names of the silent guardians, where they are too many for the word of the others to count. It takes half of those that would be
 * its guardians if all machines were up. Not most: a fleet of two would know nothing while one machine is off.
 */
export function lackingWitnesses(
  membership: LookUpPorts["membership"],
  recordKey: string,
  heard: LookedUp["heard"],
): readonly string[] {
  const members = membership.everybody().filter(({ status }) => status !== "left");
  const ids = members.map(({ id }) => id).toSorted();
  const witnesses = nearestIds(recordKey, ids, directoryDefaults.guardians);
  const silent = members.filter(({ id }) => witnesses.includes(id) && !heard.includes(id));
  return 2 * silent.length <= witnesses.length ? [] : silent.map(({ name }) => name).toSorted();
}

/** Without a tombstone it takes the word of enough guardians. */
export function absence(
  { membership }: LookUpPorts,
  key: DeploymentKey,
  { charter, heard }: LookedUp,
): Problem {
  if (charter !== undefined) return notFound(key);
  const names = lackingWitnesses(membership, deploymentIdOf(key.namespace, key.name), heard);
  if (names.length === 0) return notFound(key);
  return {
    code: "no-quorum",
    message: `${key.namespace}/${key.name} is not known here, and ${names.join(", ")}, which would know it, cannot be reached`,
    ...advise`ask another machine, or run the command again when these answer; for one that never comes back: ${brieflyForEach("forget-node", names)}`,
  };
}

export function notFound({ namespace, name }: DeploymentKey): Problem {
  return {
    code: "not-found",
    message: `there is no deployment ${namespace}/${name}`,
    ...advise`${{ kind: "find-deployment", name }} lists all of them`,
  };
}
