/**
 * A simulation in virtual time of nodes that create the same deployment concurrently. It uses the production
 * state machines for bootstrap, voters and the directory, and a simplified model of Raft elections. Messages
 * are delayed and one node may lose power. There are no network partitions.
 */
import { defined } from "../../../model/assert.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { DirectoryMachine } from "../../directory/machine.ts";
import { directoryDefaults, type ClaimOutcome, type DirectoryInput } from "../../directory/protocol.ts";
import type { DirectoryRecord, RecordRef } from "../../directory/record.ts";
import { createRng, type Rng } from "../../rng.ts";
import { isFailedBootstrap, judgeMember } from "../recovery/leftovers.ts";
import { BootstrapMachine } from "../machine.ts";
import type { BootstrapEffect, BootstrapInput } from "../protocol.ts";
import { acceptsRollback, VoterMachine, type VoterInput } from "../voter.ts";
import { deployment } from "./outline-log.ts";
import { EventQueue } from "./event-queue.ts";

type DirectoryRequest =
  | { readonly kind: "claim" | "put"; readonly record: DirectoryRecord }
  | { readonly kind: "get"; readonly ref: RecordRef };

type Agreement = Pick<ClaimOutcome, "isCertain" | "isPublished">;
type OnResponse = (cohortRecord: CohortRecord | undefined, agreement: Agreement) => void;

interface Member {
  readonly record: CohortRecord;
  hasVoted: boolean;
  leader: NodeId | undefined;
  /** True once a leader has written to the member's log. */
  isTouched: boolean;
}

interface Joining {
  readonly machine: VoterMachine;
  readonly member: Member;
  readonly reply: (isDurable: boolean) => void;
}

export interface SimulatedNode {
  readonly id: NodeId;
  isUp: boolean;
  /** Incremented on power loss, which cancels the node's pending timers and messages. */
  life: number;
  directory: DirectoryMachine;
  readonly records: Map<string, DirectoryRecord>;
  /** The Raft members that this node has persisted. */
  readonly disk: Map<GroupId, Member>;
  readonly joining: Map<GroupId, Joining>;
  readonly members: Map<GroupId, Member>;
  readonly pending: Map<number, OnResponse>;
}

const callTimeoutMs = 1_500;
const electionMs = 400;

export class BootstrapSimulation {
  readonly nodes: SimulatedNode[] = [];
  readonly accepted = new Set<GroupId>();
  readonly breaches: string[] = [];
  readonly time = new EventQueue();
  readonly #rng: Rng;
  #requests = 0;

  constructor(seed: number, count: number) {
    this.#rng = createRng(seed);
    for (let index = 0; index < count; index++) {
      const id = Array.from({ length: 32 }, () => this.#rng.int(16).toString(16)).join("");
      const directory = this.#directoryOf(id);
      this.nodes.push({
        ...{ id, isUp: true, life: 0, directory, records: new Map(), disk: new Map() },
        ...{ joining: new Map(), members: new Map(), pending: new Map() },
      });
    }
    for (const node of this.nodes) this.#stepDirectory(node, { kind: "start", copies: [] });
    this.#announce();
    this.#elections();
    this.#scan();
  }

  /** Creates the deployment as a user would, retrying while another bootstrap is in progress. */
  declare(node: SimulatedNode, attempts = 15): void {
    if (!node.isUp) return;
    // A node that already has a Raft member knows that the deployment exists.
    if (node.members.size + node.joining.size > 0) return;
    this.#queryDirectory(node, { kind: "get", ref: { kind: "charter", key: deployment } }, (known) => {
      if (known === undefined)
        this.#bootstrap(node, () => this.time.at(100, () => this.declare(node, attempts - 1)));
    });
  }

  powerOff(node: SimulatedNode): void {
    node.isUp = false;
    node.life += 1;
    node.joining.clear();
    node.members.clear();
    node.pending.clear();
    this.time.at(1_000, () => this.#announce());
  }

  powerOn(node: SimulatedNode): void {
    node.isUp = true;
    node.directory = this.#directoryOf(node.id);
    this.#stepDirectory(node, {
      kind: "start",
      copies: Array.from(node.records.values(), (record) => ({ record, gone: [] })),
    });
    for (const [group, member] of node.disk) {
      member.leader = undefined;
      node.members.set(group, member);
    }
    this.#announce();
  }

  /** Returns the groups in which a confirmed leader has written. */
  touched(): readonly GroupId[] {
    const members = this.nodes.flatMap(({ disk }) => [...disk.values()]);
    return [...new Set(members.filter(({ isTouched }) => isTouched).map(({ record }) => record.group))];
  }

  #directoryOf(id: NodeId): DirectoryMachine {
    return new DirectoryMachine({ id, rng: createRng(this.#rng.int(0x7fff_ffff)) }, directoryDefaults);
  }

  #node(id: NodeId): SimulatedNode {
    return defined(
      this.nodes.find((node) => node.id === id),
      "a node of the fleet",
    );
  }

  #announce(): void {
    const live = this.nodes.filter(({ isUp }) => isUp).map(({ id }) => id);
    for (const node of this.nodes) this.#stepDirectory(node, { kind: "members-changed", live });
  }

  /** Delivers a message after a short delay, if the sender is up and the receiver stays up. */
  #send(from: SimulatedNode, to: SimulatedNode, run: () => void): void {
    if (!from.isUp) return;
    const { life } = to;
    this.time.at(from === to ? 0 : 0.2 + this.#rng.next() * 3, () => {
      if (to.isUp && to.life === life) run();
    });
  }

  #later(node: SimulatedNode, inMs: number, run: () => void): void {
    const { life } = node;
    this.time.at(inMs, () => {
      if (node.life === life) run();
    });
  }

  #stepDirectory(node: SimulatedNode, input: DirectoryInput): void {
    if (!node.isUp) return;
    for (const effect of node.directory.step(input, this.time.now)) {
      if (effect.kind === "send") {
        const to = this.#node(effect.to);
        const message = { kind: "message", from: node.id, message: effect.message } as const;
        this.#send(node, to, () => this.#stepDirectory(to, message));
      } else if (effect.kind === "persist") node.records.set(effect.record.key, effect.record);
      else if (effect.kind === "put-done" || effect.kind === "reply")
        this.#replied(node, effect.requestId, cohortRecordIn(effect.record), {
          isCertain: true,
          isPublished: true,
        });
      else if (effect.kind === "claim-done")
        this.#replied(node, effect.requestId, cohortRecordIn(effect.record), effect);
    }
    const deadline = node.directory.deadline();
    if (deadline === undefined) return;
    this.#later(node, Math.max(0, deadline - this.time.now), () => {
      if ((node.directory.deadline() ?? Infinity) <= this.time.now)
        this.#stepDirectory(node, { kind: "timeout" });
    });
  }

  #replied(node: SimulatedNode, id: number, record: CohortRecord | undefined, agreement: Agreement): void {
    const respond = node.pending.get(id);
    node.pending.delete(id);
    respond?.(record, agreement);
  }

  #queryDirectory(node: SimulatedNode, request: DirectoryRequest, respond: OnResponse): void {
    const requestId = ++this.#requests;
    node.pending.set(requestId, respond);
    this.#stepDirectory(node, { ...request, requestId });
  }

  #bootstrap(node: SimulatedNode, tryAgain: () => void): void {
    const random = Array.from({ length: 8 }, () => this.#rng.int(16).toString(16)).join("");
    const machine = new BootstrapMachine(node.id);
    let claimed: CohortRecord | undefined;
    const feed = this.#drive(node, machine, (effect) => {
      if (effect.kind === "claim") claimed = effect.record;
      if (effect.kind === "lead") {
        const { group } = defined(claimed, "the claimed cohort record");
        const lead = this.#node(effect.node);
        this.#send(node, lead, () => this.#lead(lead, group));
      }
      if (effect.kind === "refuse" && effect.obstacle.kind !== "no-quorum") tryAgain();
      if (effect.kind !== "accept") return;
      const { group, voters } = effect.record;
      const durable = voters.filter((id) => this.#node(id).disk.has(group)).length;
      if (durable <= voters.length / 2)
        this.breaches.push(`F1: only ${durable} of ${voters.length} voters have persisted ${group}`);
      this.accepted.add(group);
    });
    feed({
      kind: "declared",
      deployment,
      namespace: "default",
      name: "web",
      epoch: 1,
      random,
      isExclusive: false,
    });
  }

  /** Drives one `BootstrapMachine`. Returns the function that passes inputs to that state machine. */
  #drive(
    node: SimulatedNode,
    machine: BootstrapMachine,
    onEffect: (effect: BootstrapEffect) => void,
  ): (input: BootstrapInput) => void {
    const { life } = node;
    const feed = (input: BootstrapInput): void => {
      if (node.life !== life) return;
      for (const effect of machine.step(input, this.time.now)) {
        this.#execute(node, effect, feed);
        onEffect(effect);
      }
      const deadline = machine.deadline();
      if (deadline === undefined) return;
      this.#later(node, deadline - this.time.now, () => {
        if ((machine.deadline() ?? Infinity) <= this.time.now) feed({ kind: "timeout" });
      });
    };
    return feed;
  }

  #execute(node: SimulatedNode, effect: BootstrapEffect, feed: (input: BootstrapInput) => void): void {
    const live = this.nodes.filter(({ isUp }) => isUp).map(({ id }) => id);
    switch (effect.kind) {
      case "search":
        return this.time.at(0, () => feed({ kind: "fleet-met" }));
      case "call": {
        const votersMax = live.length < 3 ? 1 : 3;
        return this.time.at(2, () => feed({ kind: "volunteers", nodes: live, votersMax, isPlaceable: true }));
      }
      case "admit":
        return this.time.at(0, () => feed({ kind: "admitted" }));
      case "claim":
        return this.#queryDirectory(
          node,
          { kind: "claim", record: recordOf(effect.record) },
          (record, { isCertain, isPublished }) =>
            feed({
              kind: "claimed",
              claim: record === undefined ? undefined : { record, isCertain, isPublished },
              alive: live,
              suspect: [],
            }),
        );
      case "found":
        for (const id of effect.nodes) this.#queryVoter(node, this.#node(id), effect.record, feed);
        return;
      case "publish": {
        const record = recordOf(effect.record);
        return this.#queryDirectory(node, { kind: "put", record }, (cohortRecord) =>
          feed({ kind: "record-seen", record: cohortRecord }),
        );
      }
      case "abandon":
        this.#stepDirectory(node, { kind: "unclaim", record: recordOf(effect.record) });
        for (const id of effect.record.voters) {
          const voter = this.#node(id);
          this.#send(node, voter, () => this.#rollBack(voter, effect.record.group, node.id));
        }
        return;
      default:
    }
  }

  #queryVoter(
    node: SimulatedNode,
    voter: SimulatedNode,
    record: CohortRecord,
    feed: (input: BootstrapInput) => void,
  ): void {
    let isOver = false;
    const end = (isDurable: boolean): void => {
      if (isOver) return;
      isOver = true;
      feed(
        isDurable
          ? { kind: "durable", node: voter.id }
          : { kind: "not-durable", node: voter.id, reason: "no answer" },
      );
    };
    this.time.at(callTimeoutMs, () => end(false));
    this.#send(node, voter, () => {
      const { group } = record;
      const member = { record, hasVoted: false, leader: undefined, isTouched: false };
      const reply = (isDurable: boolean): void => this.#send(voter, node, () => end(isDurable));
      voter.joining.set(group, { machine: new VoterMachine({ isBootstrapping: true }), member, reply });
      this.#later(voter, 0.3 + this.#rng.next() * 5, () => {
        voter.disk.set(group, member);
        this.#join(voter, group, { kind: "durable" });
      });
    });
  }

  #join(voter: SimulatedNode, group: GroupId, input: VoterInput): void {
    const joining = voter.joining.get(group);
    if (joining === undefined) return;
    const { machine, member, reply } = joining;
    for (const effect of machine.step(input, this.time.now)) {
      if (effect.kind === "acknowledge") reply(true);
      else {
        voter.joining.delete(group);
        if (effect.kind === "make") voter.members.set(group, member);
        else voter.disk.delete(group);
        if (effect.kind === "forget") reply(false);
        else if (effect.isToLead) this.#lead(voter, group);
      }
    }
    const deadline = machine.deadline();
    if (deadline !== undefined)
      this.#later(voter, deadline - this.time.now, () => this.#join(voter, group, { kind: "timeout" }));
  }

  #rollBack(voter: SimulatedNode, group: GroupId, by: NodeId): void {
    this.#join(voter, group, { kind: "taken-back" });
    const member = voter.members.get(group);
    if (member === undefined) return;
    const { isTouched, hasVoted, leader } = member;
    if (acceptsRollback({ isUntouched: !isTouched, hasVoted, leader }, by)) this.#drop(voter, group);
  }

  #drop(node: SimulatedNode, group: GroupId): void {
    node.members.delete(group);
    node.disk.delete(group);
  }

  /**
   * Makes the node the leader on the bootstrap node's instruction, unless an election has taken place since.
   */
  #lead(node: SimulatedNode, group: GroupId): void {
    if (node.joining.has(group)) return this.#join(node, group, { kind: "founded", isUrgent: false });
    const peers = this.#upIn(group);
    if (node.members.has(group) && peers.every(({ hasVoted }) => !hasVoted)) this.#write(group, node.id);
  }

  /**
   * Returns the Raft group's members that are up, or an empty list if they are not a majority of the voters.
   */
  #upIn(group: GroupId): readonly Member[] {
    for (const node of this.nodes) this.#join(node, group, { kind: "needed" });
    const members = this.nodes.flatMap(({ members }) => members.get(group) ?? []);
    const [first] = members;
    return first !== undefined && members.length > first.record.voters.length / 2 ? members : [];
  }

  /** Simulates a leader's log write, which makes every reachable Raft member follow that leader. */
  #write(group: GroupId, leader: NodeId): void {
    for (const member of this.#upIn(group)) {
      member.leader = leader;
      member.isTouched = true;
    }
  }

  /** Periodically elects a leader in each group that has none. */
  #elections(): void {
    this.time.at(electionMs * (1 + this.#rng.next()), () => this.#elections());
    const groups = new Set(this.nodes.flatMap(({ members }) => [...members.keys()]));
    for (const group of groups) {
      const members = this.#upIn(group);
      const hasLeader = members.some(
        ({ leader }) => leader !== undefined && this.#node(leader).members.has(group),
      );
      const able = this.nodes.filter(({ members }) => members.has(group));
      if (hasLeader || members.length === 0) continue;
      const elected = defined(able[this.#rng.int(able.length)], "a voter");
      for (const member of members) {
        member.hasVoted = true;
        member.leader = elected.id;
      }
      const [member] = members;
      if (members.some(({ isTouched }) => isTouched) || member === undefined) this.#write(group, elected.id);
      else this.#settle(elected, member.record);
    }
  }

  /**
   * Lets an elected leader finish a bootstrap that the bootstrap node did not complete (rule F6 in
   * docs/internals/protocols/bootstrap.md).
   */
  #settle(node: SimulatedNode, record: CohortRecord): void {
    const { group } = record;
    const feed = this.#drive(node, new BootstrapMachine(node.id), ({ kind }) => {
      if (kind === "accept" && node.members.get(group)?.leader === node.id) this.#write(group, node.id);
    });
    feed({ kind: "elected", record, isExclusive: false });
  }

  /** Runs the periodic scan for stale Raft members on every node. */
  #scan(): void {
    this.time.at(10_000, () => this.#scan());
    for (const node of this.nodes)
      for (const [group, member] of node.members)
        this.#queryDirectory(node, { kind: "get", ref: { kind: "charter", key: deployment } }, (living) => {
          if (node.members.get(group) === member) this.#judge(node, member, living);
        });
  }

  #judge(node: SimulatedNode, member: Member, living: CohortRecord | undefined): void {
    const { record, isTouched, leader } = member;
    const { group, voters } = record;
    const isLeader = leader === node.id;
    const isLeaderless = leader === undefined || !this.#node(leader).members.has(group);
    const kept = {
      ...{ record, isLeader, isLeaderless },
      ...{ isCurrentLeader: isLeader && isTouched, isUntouched: !isTouched },
    };
    const verdict = judgeMember(kept, living, node.id);
    const knows = (id: NodeId): boolean => !this.#node(id).isUp || this.#node(id).disk.has(group);
    const strangers = voters.filter((id) => id !== node.id && !knows(id)).length;
    if (verdict === "drop" || verdict === "stand-down") this.#drop(node, group);
    else if (verdict === "ask-voters" && isFailedBootstrap(kept, strangers)) this.#drop(node, group);
    else if (verdict === "publish")
      this.#queryDirectory(node, { kind: "put", record: recordOf(record) }, () => undefined);
  }
}

function cohortRecordIn(record: DirectoryRecord | undefined): CohortRecord | undefined {
  return record?.kind === "charter" ? record.entries[0] : undefined;
}

function recordOf(record: CohortRecord): DirectoryRecord {
  return { kind: "charter", key: record.deployment, entries: [record] };
}
