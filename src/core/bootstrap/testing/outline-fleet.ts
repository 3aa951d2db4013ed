/**
 * A simplified model of one deployment's lineages on a few nodes. A leader commits instantly if it reaches a
 * majority of the voters. Every node is a directory node. The production code in standing.ts decides whether
 * an elected Raft member may lead.
 */
import { defined } from "../../../model/assert.ts";
import { compareCohortRecords, type CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import type { CohortRef } from "../../../model/cohort/promise.ts";
import type { Rng } from "../../rng.ts";
import type { LocalCohortState, Member, VoterResponse } from "../recovery/protocol.ts";
import { firstStanding, isConfirmed, standingAfter, type Standing } from "../standing.ts";
import { cohortRecordOf, cohortRefOf, stateOf, type OutlineLog } from "./outline-log.ts";

export interface OutlineMember {
  readonly serial: number;
  log: OutlineLog;
  standing: Standing;
  /** `elected` is a Raft leader that is not yet confirmed to act for its cohort. */
  role: "follower" | "elected" | "leader";
}

export interface OutlineNode {
  readonly id: NodeId;
  isUp: boolean;
  /** The node's side of the partition. Only nodes on the same side reach each other. */
  side: number;
  record: CohortRecord | undefined;
  readonly members: Map<GroupId, OutlineMember>;
  /** The cohort of the node's only replica. Undefined if the node runs no replica. */
  cohortRef: CohortRef | undefined;
}

export interface OutlineNews {
  readonly elected: (node: OutlineNode, member: OutlineMember) => void;
  readonly deposed: (node: OutlineNode, loser: GroupId, holding: CohortRecord) => void;
}

export class OutlineFleet {
  readonly nodes: readonly OutlineNode[];
  /** Every log that was committed. */
  readonly committed: OutlineLog[] = [];
  readonly #rng: Rng;
  readonly #news: OutlineNews;
  #made = 0;

  constructor(count: number, rng: Rng, news: OutlineNews) {
    this.#rng = rng;
    this.#news = news;
    this.nodes = Array.from({ length: count }, (_, at) => ({
      ...{ id: at.toString(16).repeat(32), isUp: true, side: 0 },
      ...{ record: undefined, members: new Map(), cohortRef: undefined },
    }));
  }

  /** Returns the nodes that a node can reach, including itself. */
  reachedBy({ isUp, side }: OutlineNode): readonly OutlineNode[] {
    return isUp ? this.nodes.filter((node) => node.isUp && node.side === side) : [];
  }

  leaderOf(from: OutlineNode, group: GroupId): OutlineNode | undefined {
    return this.reachedBy(from).find(({ members }) => members.get(group)?.role === "leader");
  }

  /** Creates a cohort, with the first voter as its leader. */
  found(log: OutlineLog): void {
    const voters = log.voters.map((id) => this.#node(id));
    for (const [at, node] of voters.entries()) this.#make(node, log).role = at === 0 ? "leader" : "follower";
    this.commit(this.#node(log.founder), log.group, (first) => first);
  }

  /** Commits a change. Returns false if the node is not the confirmed leader or cannot reach a majority. */
  commit(node: OutlineNode, group: GroupId, change: (log: OutlineLog) => OutlineLog): boolean {
    const leader = node.members.get(group);
    const majority = this.#majorityAt(node, group);
    if (leader?.role !== "leader" || leader.standing.kind === "yielding" || majority === undefined)
      return false;
    const log = { ...change(leader.log), index: leader.log.index + 1 };
    for (const member of majority) member.log = log;
    this.committed.push(log);
    this.publish(node, cohortRecordOf(log));
    return true;
  }

  publish(from: OutlineNode, record: CohortRecord): void {
    for (const node of this.reachedBy(from)) {
      const before = node.record ?? record;
      const [loser, winner] = compareCohortRecords(record, before) > 0 ? [before, record] : [record, before];
      node.record = winner;
      if (loser.group !== winner.group) this.#news.deposed(node, loser.group, winner);
    }
  }

  lookUp(from: OutlineNode): CohortRecord | undefined {
    return this.reachedBy(from)
      .flatMap(({ record }) => record ?? [])
      .toSorted(compareCohortRecords)
      .at(-1);
  }

  wordOf(from: OutlineNode, voter: NodeId, group: GroupId): VoterResponse {
    const node = this.#node(voter);
    const member = node.members.get(group);
    if (!this.reachedBy(from).includes(node)) return "silent";
    if (member === undefined) return "unknown-group";
    return member.role === "leader" && member.standing.kind !== "yielding" ? "leads" : "not-steward";
  }

  here(node: OutlineNode, group: GroupId): LocalCohortState {
    const member = node.members.get(group);
    const cohortRefs = node.cohortRef?.group === group ? [node.cohortRef] : [];
    return {
      member: member === undefined ? undefined : this.memberOf(node, member),
      cohortRefs,
      isRunning: cohortRefs.length > 0,
    };
  }

  memberOf(node: OutlineNode, { serial, log, standing, role }: OutlineMember): Member {
    const state = stateOf(log);
    const isYielding = standing.kind === "yielding";
    const hasLeader = this.reachedBy(node).some(
      ({ members }) => (members.get(log.group)?.role ?? "follower") !== "follower",
    );
    return {
      ...{
        serial,
        record: state.record,
        voters: log.voters,
        votersOutgoing: [],
        applied: state,
        newest: state,
      },
      ...{ isLeader: role !== "follower", isCurrentLeader: role === "leader" && !isYielding },
      ...{ isLeaderless: !hasLeader, isUntouched: false, isYielding, hasHadLeader: true },
    };
  }

  /** Recreates a node's Raft members as a restarted agent would load them from disk. */
  resume(node: OutlineNode): void {
    for (const { log } of node.members.values())
      this.#make(node, log).standing = firstStanding({ isBootstrapping: false, isWritten: true });
  }

  /** Simulates a few hundred milliseconds of elections, replication and directory synchronization. */
  beat(): void {
    for (const node of this.nodes)
      for (const [group, member] of node.members)
        if (member.role !== "follower" && this.#majorityAt(node, group) === undefined)
          member.role = "follower";
    const first = this.#rng.int(this.nodes.length);
    for (const node of [...this.nodes.slice(first), ...this.nodes.slice(0, first)].filter(
      ({ isUp }) => isUp,
    )) {
      if (node.record !== undefined && this.#rng.int(4) === 0) this.publish(node, node.record);
      for (const member of node.members.values()) {
        if (member.role === "follower") this.#campaign(node, member);
        else this.#replicate(node, member);
      }
    }
  }

  #campaign(node: OutlineNode, member: OutlineMember): void {
    const { log } = member;
    const majority = this.#majorityAt(node, log.group);
    if (majority?.every((other) => other.role === "follower" && isAsNew(log, other.log)) !== true) return;
    const term = log.term + 1;
    for (const other of majority) other.log = { ...log, term };
    member.role = isConfirmed(member.standing) ? "leader" : "elected";
    if (member.role === "elected") this.#news.elected(node, member);
  }

  #replicate(node: OutlineNode, leader: OutlineMember): void {
    const { log } = leader;
    for (const other of this.reachedBy(node)) {
      const member = other.members.get(log.group);
      if (member !== undefined && member !== leader && isAsNew(log, member.log)) {
        Object.assign(member, {
          log,
          role: "follower",
          standing: standingAfter(member.standing, "vouched-for"),
        });
      } else if (member === undefined && log.voters.includes(other.id) && other.record?.group === log.group) {
        if (log.status === "active") this.#make(other, log);
      }
      if (leader.role === "leader" && other.cohortRef?.group === log.group)
        other.cohortRef = log.status === "active" ? cohortRefOf(log) : undefined;
    }
    if (log.status !== "active" && leader.role === "leader") node.members.delete(log.group);
  }

  #majorityAt(from: OutlineNode, group: GroupId): readonly OutlineMember[] | undefined {
    const members = this.reachedBy(from).flatMap(({ members: kept }) => kept.get(group) ?? []);
    return members.length > (members[0]?.log.voters.length ?? 0) / 2 ? members : undefined;
  }

  #make(node: OutlineNode, log: OutlineLog): OutlineMember {
    const member: OutlineMember = {
      serial: ++this.#made,
      log,
      standing: { kind: "confirmed" },
      role: "follower",
    };
    node.members.set(log.group, member);
    return member;
  }

  #node(id: NodeId): OutlineNode {
    return defined(
      this.nodes.find((node) => node.id === id),
      "a node of the fleet",
    );
  }
}

function isAsNew(log: OutlineLog, other: OutlineLog): boolean {
  return (log.term - other.term || log.index - other.index) >= 0;
}
