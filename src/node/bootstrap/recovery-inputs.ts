/**
 * Inputs for the state machine that recovers cohorts after quorum loss. They are built from this node's
 * cohort members, promises and cohort records.
 */
import { recordWithDeclaration } from "../../core/cohort/cohort-record.ts";
import { isKnownOff } from "../../core/cohort/fleet.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import type {
  FleetInput,
  LocalCohortState,
  LineageState,
  Member,
  Survey,
} from "../../core/bootstrap/recovery/protocol.ts";
import { isUntouched } from "../../core/bootstrap/standing.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { WitnessList } from "../fleet/witnesses/witness-list.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";

export interface HoldingsPorts {
  readonly cohortMembers: CohortMembers;
  readonly promiseTable: Pick<PromiseTableDriver, "entries" | "held" | "get">;
  readonly directory: Directory;
  readonly discovery: Pick<Discovery, "sample">;
  readonly witnessList: Pick<WitnessList, "isGone">;
}

export function localStateOf(
  { cohortMembers, promiseTable }: HoldingsPorts,
  group: GroupId,
): LocalCohortState {
  const member = cohortMembers.get(group);
  const promises = promiseTable.entries().filter(({ terms }) => terms.group === group);
  return {
    member: member === undefined ? undefined : memberOf(member),
    cohortRefs: promises.map(({ cohort }) => cohort),
    isRunning: promises.some(({ desired }) => desired === "running"),
  };
}

export function surveyOf({ cohortMembers, promiseTable, directory }: HoldingsPorts): Survey {
  const lastOfEach = new Map(promiseTable.held().map(({ group, promise }) => [group, promise]));
  const cohortRefs = [...lastOfEach.values()].flatMap((promise) => promiseTable.get(promise)?.cohort ?? []);
  return {
    kind: "surveyed",
    members: cohortMembers.all().map(memberSummaryOf),
    promised: cohortRefs.map((cohortRef) => ({ cohortRef, stored: directory.held(cohortRef.deployment) })),
  };
}

export function fleetInputOf(
  { cohortMembers, directory, discovery, witnessList }: HoldingsPorts,
  { alive, suspect, dead }: Members,
): FleetInput {
  const idsOf = (nodes: Members["dead"]): readonly NodeId[] => nodes.map(({ id }) => id);
  const listed = new Set(idsOf([...alive, ...suspect, ...dead]));
  // Gossip never mentions a machine that has been down since all agents restarted (rule A2).
  const cached = idsOf(discovery.sample()).filter((id) => !listed.has(id) && !witnessList.isGone(id));
  const off = idsOf(dead.filter(isKnownOff));
  const fleet = { kind: "fleet", alive: idsOf(alive), dead: [...idsOf(dead), ...cached], off } as const;
  const members = cohortMembers
    .all()
    .filter(({ state }) => state?.status === "active")
    .map((member) => {
      const { voters, votersOutgoing, learners } = member.status();
      return { deployment: member.record.deployment, group: member.id, voters, votersOutgoing, learners };
    });
  const living = new Set(fleet.alive);
  const stored = directory
    .heldRecords()
    .filter(({ voters }) => voters.some((id) => !living.has(id)))
    .map((record) => ({ record, directoryNodes: directory.directoryNodesOf(record.deployment) }));
  const voters = members.flatMap((one) => [...one.voters, ...one.votersOutgoing]);
  const unlisted = new Set(voters.concat(stored.flatMap(({ record }) => record.voters))).difference(listed);
  return { ...fleet, unlisted: [...unlisted], members, stored };
}

function memberSummaryOf({
  serial,
  record,
  standing,
  isLeader,
  isCurrentLeader,
  isLeaderless,
}: CohortMember): Survey["members"][number] {
  return {
    serial,
    record,
    isLeader,
    isCurrentLeader,
    isLeaderless,
    isUntouched: isUntouched(standing),
  };
}

export function memberOf(member: CohortMember): Member {
  const { voters, votersOutgoing } = member.status();
  return {
    ...memberSummaryOf(member),
    isYielding: member.standing.kind === "yielding",
    hasHadLeader: member.peers.hasHadLeader,
    voters,
    votersOutgoing,
    applied: lineageOf(member.state),
    newest: lineageOf(newestOf(member)),
  };
}

/**
 * Returns the cohort member's state with its uncommitted entries applied, or undefined if applying them
 * throws. An entry from a newer release may be unreadable, and recovery must still be able to inspect the
 * member.
 */
export function newestOf(member: CohortMember): CohortState | undefined {
  try {
    return member.remains()?.state;
  } catch {
    return undefined;
  }
}

function lineageOf(state: CohortState | undefined): LineageState | undefined {
  if (state === undefined) return undefined;
  const { group, specVersion, status, relations, spec } = state;
  return { group, specVersion, status, relations, spec, record: recordWithDeclaration(state) };
}
