/**
 * A simulation in virtual time with a production `RecoveryMachine` on each node of an `OutlineFleet`.
 * Requests and responses are lost, delayed or duplicated, nodes lose power, and the network is partitioned.
 * Violations of the rules in docs/internals/protocols/bootstrap.md are collected in `breaches`.
 */
import { defined, unreachable } from "../../../model/assert.ts";
import {
  compareCohortRecords,
  isDeposedBy,
  isDescendant,
  rankOfRecord,
  type CohortRecord,
} from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import type { Rng } from "../../rng.ts";
import { RecoveryMachine } from "../recovery/machine.ts";
import type {
  RecoveryResponse,
  CohortAddress,
  SurvivingState,
  NodeRemains,
  RecoveryRequest,
  RecoveryEffect,
  RecoveryInput,
  LeaderReply,
} from "../recovery/protocol.ts";
import { standingAfter } from "../standing.ts";
import { OutlineFleet, type OutlineMember, type OutlineNode } from "./outline-fleet.ts";
import {
  afterMerge,
  changed,
  cohortRecordOf,
  declared,
  declaredLog,
  deployment,
  firstLog,
  recoveredLog,
  cohortRefOf,
  type OutlineLog,
} from "./outline-log.ts";
import { EventQueue } from "./event-queue.ts";

const recoverAfterMs = 5_000;
const beatMs = 400;
/** Maximum time until membership detects that a node has died or returned. */
const noticeMs = 1_000;
const lateMs = 1_000;

/** One run of a node's agent. */
interface AgentRun {
  readonly machine: RecoveryMachine;
  timerAt: number | undefined;
  alive: readonly OutlineNode[];
  /** The time at which this agent first saw each node as dead. */
  readonly diedAt: Map<NodeId, number>;
  linkedAt: number;
  readonly elections: Map<number, Election>;
}

interface Election {
  readonly member: OutlineMember;
  readonly term: number;
  /**
   * The lineage that was recovered from this cohort, according to the node's own cohort record. Undefined
   * once a request has failed.
   */
  successor: GroupId | undefined;
}

type RequestEffect = Extract<RecoveryEffect, { readonly kind: "ask" }>;

export class RecoverySimulation {
  readonly time = new EventQueue();
  readonly fleet: OutlineFleet;
  readonly breaches: string[] = [];
  /** The kinds of requests and events that occurred, so that a test can check its coverage. */
  readonly seen = new Set<string>();
  /** Nodes whose own link is down. */
  readonly unlinked = new Set<OutlineNode>();
  /** If true, requests and responses may be lost, delayed or duplicated. */
  isStormy = true;
  readonly #rng: Rng;
  readonly #agentRuns = new Map<OutlineNode, AgentRun>();
  readonly #logs = new WeakMap<Uint8Array, OutlineLog>();
  readonly #incomplete = new WeakSet<readonly NodeRemains[]>();
  #numbers = 1;

  constructor(rng: Rng, { nodes, isExclusive }: { readonly nodes: number; readonly isExclusive: boolean }) {
    this.#rng = rng;
    this.fleet = new OutlineFleet(nodes, rng, {
      elected: (node, member) => this.#elected(node, member),
      deposed: (node, group, holding) =>
        this.#soon(node, 0, () => this.#feed(node, { kind: "deposed", group, holding })),
    });
    for (const node of this.fleet.nodes) this.powerOn(node);
    const log = firstLog(this.#votersAmong(this.fleet.nodes), isExclusive);
    this.fleet.found(log);
    for (const node of this.fleet.nodes) if (rng.int(2) === 0) node.cohortRef = cohortRefOf(log);
    this.#beat();
  }

  powerOff(node: OutlineNode): void {
    node.isUp = false;
    this.#agentRuns.delete(node);
    this.fleet.resume(node);
    this.changed();
  }

  powerOn(node: OutlineNode): void {
    if (this.#agentRuns.has(node)) return;
    node.isUp = true;
    const machine = new RecoveryMachine({ self: node.id, recoverAfterMs }, this.time.now);
    this.#agentRuns.set(node, {
      ...{ machine, timerAt: undefined, alive: this.fleet.reachedBy(node) },
      ...{ diedAt: new Map(), linkedAt: -Infinity, elections: new Map() },
    });
    this.#feed(node, { kind: "start" });
    this.changed();
  }

  /** Notifies every node, after a delay, that connectivity has changed. */
  changed(): void {
    for (const node of this.fleet.nodes)
      this.#soon(node, noticeMs * this.#rng.next(), (life) => this.#notice(node, life));
  }

  /** Changes or deletes the deployment as a user on this node would, if the leader is reachable. */
  declare(node: OutlineNode, isDeletion: boolean): void {
    const living = this.fleet.lookUp(node);
    const replicas = ++this.#numbers;
    if (living !== undefined && !living.deleted)
      this.#queryLeader(node, living, (log) =>
        isDeletion ? changed(log, { kind: "delete" }) : declared(log, replicas),
      );
  }

  recover(node: OutlineNode, mayRunTwice: boolean): void {
    const record = this.fleet.lookUp(node);
    // A negative request number tells `#checkRecovery` that the user set `mayRunTwice`.
    const request = ++this.#numbers * (mayRunTwice ? -1 : 1);
    if (record?.deleted === false) this.#feed(node, { kind: "recover", request, record, mayRunTwice });
  }

  #beat(): void {
    this.fleet.beat();
    this.time.at(beatMs, () => this.#beat());
  }

  /** Runs a callback after a delay, unless the node loses power first. */
  #soon(node: OutlineNode, inMs: number, run: (life: AgentRun) => void): void {
    const life = this.#agentRuns.get(node);
    this.time.at(inMs, () => {
      if (life !== undefined && this.#agentRuns.get(node) === life) run(life);
    });
  }

  #notice(node: OutlineNode, life: AgentRun): void {
    life.alive = this.fleet.reachedBy(node);
    const alive = life.alive.map(({ id }) => id);
    const dead = this.fleet.nodes.map(({ id }) => id).filter((id) => !alive.includes(id));
    for (const id of dead) if (!life.diedAt.has(id)) life.diedAt.set(id, this.time.now);
    const members = [...node.members.values()]
      .filter(({ log }) => log.status === "active")
      .map(({ log }) => ({
        deployment,
        group: log.group,
        voters: log.voters,
        votersOutgoing: [],
        learners: [],
      }));
    const stored = node.record === undefined ? [] : [{ record: node.record, directoryNodes: alive }];
    this.#feed(node, { kind: "fleet", alive, dead, members, stored });
  }

  #elected(node: OutlineNode, member: OutlineMember): void {
    const { group, term } = member.log;
    const { record } = node;
    const isSuperseded =
      record !== undefined &&
      isDescendant(record, group) &&
      compareCohortRecords(record, cohortRecordOf(member.log)) > 0;
    const request = ++this.#numbers;
    this.#agentRuns
      .get(node)
      ?.elections.set(request, { member, term, successor: isSuperseded ? record.group : undefined });
    this.#feed(node, { kind: "elected", request, group, serial: member.serial });
  }

  #feed(node: OutlineNode, input: RecoveryInput): void {
    const life = this.#agentRuns.get(node);
    if (life === undefined) return;
    for (const effect of life.machine.step(input, this.time.now)) this.#execute(node, life, effect);
    const deadline = life.machine.deadline();
    if (deadline === undefined || deadline === life.timerAt) return;
    life.timerAt = deadline;
    this.#soon(node, Math.max(0, deadline - this.time.now), () => {
      if (life.timerAt !== deadline) return;
      life.timerAt = undefined;
      this.#feed(node, { kind: "timeout" });
    });
  }

  #execute(node: OutlineNode, life: AgentRun, effect: RecoveryEffect): void {
    if (effect.kind === "ask") this.#request(node, life, effect);
    else if (effect.kind === "survey") this.#deliver(node, () => this.#survey(node));
    else if (effect.kind === "event") this.seen.add(effect.event.kind);
    else if (effect.kind === "release") this.#release(node, effect.group);
    else if (effect.kind === "may-lead" && effect.mayLead)
      this.#confirm(node, defined(life.elections.get(effect.request), "an election"));
    else if (effect.kind === "stand") {
      const member = node.members.get(effect.group);
      if (member !== undefined) member.standing = standingAfter(member.standing, effect.news);
    }
  }

  #survey(node: OutlineNode): void {
    const members = [...node.members.values()].map((member) => this.fleet.memberOf(node, member));
    const promised = node.cohortRef === undefined ? [] : [{ cohortRef: node.cohortRef, stored: node.record }];
    this.#feed(node, { kind: "surveyed", members, promised });
  }

  #confirm(node: OutlineNode, { member, term, successor }: Election): void {
    const isSuperseded = successor !== undefined && this.fleet.lookUp(node)?.group === successor;
    if (isSuperseded && member.standing.kind === "to-be-confirmed" && member.log.term === term)
      this.breaches.push(`R3: ${member.log.group} has a leader although it was recovered elsewhere`);
    member.standing = standingAfter(member.standing, "vouched-for");
    if (member.role === "elected" && member.log.term === term) member.role = "leader";
  }

  #happens(oneIn: number): boolean {
    return this.isStormy && this.#rng.int(oneIn) === 0;
  }

  /** Runs a callback after a random delay, and sometimes twice. */
  #deliver(node: OutlineNode, run: () => void): void {
    for (let copies = this.#happens(8) ? 2 : 1; copies > 0; copies--)
      this.#soon(node, this.#rng.next() * (this.#happens(6) ? lateMs : 3), run);
  }

  /**
   * Executes a request. Local requests run immediately, as in the real driver. Requests to other nodes are
   * delayed.
   */
  #request(node: OutlineNode, life: AgentRun, { ticket, group, request }: RequestEffect): void {
    this.seen.add(request.kind);
    const fail = (): void => {
      for (const election of life.elections.values()) election.successor = undefined;
      this.#feed(node, { kind: "failed", ticket, error: "lost" });
    };
    if (this.#happens(20)) return this.#soon(node, lateMs, fail);
    const brought = { log: node.members.get(group)?.log, isRunning: node.cohortRef?.group === group };
    const act = (): void => {
      const response =
        request.kind === "hand-over"
          ? this.#handOver(node, group, request.to, brought)
          : this.#response(node, life, group, request);
      if (this.#happens(20)) this.#soon(node, lateMs, fail);
      else
        this.#deliver(node, () =>
          this.#feed(node, { kind: "answer", ticket, response, here: this.fleet.here(node, group) }),
        );
    };
    if (["drop", "propose", "found-anew", "check-link"].includes(request.kind)) act();
    else this.#deliver(node, act);
  }

  #response(
    node: OutlineNode,
    life: AgentRun,
    group: GroupId,
    request: Exclude<RecoveryRequest, { kind: "hand-over" }>,
  ): RecoveryResponse {
    const { fleet } = this;
    const { kind } = request;
    switch (kind) {
      case "look":
      case "meet-fleet":
      case "report-again":
      case "reset":
        return { kind };
      case "look-up":
        return {
          kind,
          record: (request.mayBeOwnCopy === true ? node.record : undefined) ?? fleet.lookUp(node),
        };
      case "publish":
        fleet.publish(node, request.record);
        return { kind };
      case "poll": {
        const { voters, group: polled } = request.cohort;
        return {
          kind,
          responses: voters.map((voter) =>
            this.#happens(10) ? "silent" : fleet.wordOf(node, voter, polled),
          ),
        };
      }
      case "remind":
      case "ask-leader":
        // This simulation never rolls back a disk.
        return { kind, reply: "taken" };
      case "propose":
        return { kind, isTaken: fleet.commit(node, group, (log) => changed(log, request.change)) };
      case "drop":
        this.#drop(node, group);
        return { kind };
      case "check-link":
        if (!this.unlinked.has(node)) life.linkedAt = this.time.now;
        return { kind, isLinked: !this.unlinked.has(node) };
      case "gather":
        return this.#gather(node, life);
      case "read": {
        const log = this.#logIn(request.newest.state);
        return { kind, known: cohortRecordOf(log), isExclusive: log.spec.guarantee === "exclusive" };
      }
      case "found-anew":
        this.#checkRecovery(life, request.left, request.request);
        return { kind, refusal: this.#createRecoveredCohort(node, request.left) };
      default:
        return unreachable(kind);
    }
  }

  #queryLeader(
    node: OutlineNode,
    { group, voters }: CohortAddress,
    change: (log: OutlineLog) => OutlineLog,
  ): LeaderReply {
    const leader = this.fleet.leaderOf(node, group);
    if (leader !== undefined && this.fleet.commit(leader, group, change)) return "taken";
    return voters.every((voter) => this.fleet.wordOf(node, voter, group) === "unknown-group")
      ? "forgotten"
      : "not-taken";
  }

  #handOver(
    node: OutlineNode,
    group: GroupId,
    to: CohortAddress,
    brought: { readonly log: OutlineLog | undefined; readonly isRunning: boolean },
  ): RecoveryResponse {
    const reply = this.#queryLeader(node, to, (log) => {
      if (brought.isRunning && node.cohortRef?.group === group) node.cohortRef = cohortRefOf(log);
      return brought.log === undefined ? log : afterMerge(log, brought.log);
    });
    return { kind: "hand-over", reply };
  }

  #gather(node: OutlineNode, { alive }: AgentRun): RecoveryResponse {
    const reachable = alive.filter(
      (other) => this.fleet.reachedBy(node).includes(other) && !this.#happens(20),
    );
    const remains = reachable.map(({ id, members }): NodeRemains => {
      const logs = [...members.values()].map(({ log }) => log);
      const log = logs.toSorted((a, b) => compareCohortRecords(cohortRecordOf(a), cohortRecordOf(b))).at(-1);
      if (log === undefined) return { node: id, log, held: [] };
      const state = new Uint8Array();
      this.#logs.set(state, log);
      return { node: id, log: { ...log, decided: log.index, state }, held: [] };
    });
    const silent = alive.filter((other) => !reachable.includes(other)).map(({ id }) => id);
    if (silent.length > 0) this.#incomplete.add(remains);
    return { kind: "gather", remains, silent, suspect: [] };
  }

  #logIn(state: Uint8Array): OutlineLog {
    return defined(this.#logs.get(state), "a log that was gathered");
  }

  #votersAmong(nodes: readonly OutlineNode[]): readonly NodeId[] {
    return nodes.slice(0, nodes.length < 3 ? 1 : 3).map(({ id }) => id);
  }

  /**
   * Creates the recovered cohort, unless the directory already has a rival. Returns the reason for a refusal.
   */
  #createRecoveredCohort(node: OutlineNode, { record, newest }: SurvivingState): string | undefined {
    const left = newest === undefined ? declaredLog(record) : this.#logIn(newest.state);
    const reached = this.fleet.reachedBy(node);
    const voters = this.#votersAmong([node, ...reached.filter((other) => other !== node)]);
    const lineage = (15 - reached.length).toString(16) + String(++this.#numbers).padStart(7, "0");
    const log = recoveredLog(left, voters, lineage);
    const living = this.fleet.lookUp(node);
    if (
      living !== undefined &&
      (living.epoch >= log.epoch || compareCohortRecords(living, cohortRecordOf(log)) > 0)
    )
      return "a rival";
    this.fleet.found(log);
    return undefined;
  }

  #checkRecovery(
    life: AgentRun,
    { record, newest, remains, voters }: SurvivingState,
    request: number | undefined,
  ): void {
    const { now } = this.time;
    const breach = (rule: string): void =>
      void this.breaches.push(`${rule}: ${record.group} must not be recovered`);
    const logs = remains.flatMap(({ node, log }) => (log?.group === record.group ? [{ ...log, node }] : []));
    const chosen = logs.find(({ node }) => node === newest?.node);
    if (logs.some(({ term, index }) => (term - (chosen?.term ?? 0) || index - (chosen?.index ?? 0)) > 0))
      breach("not from the newest log");
    if (this.#incomplete.has(remains)) breach("A6");
    if (record.declaration?.spec.guarantee === "exclusive" && (request ?? 0) >= 0) breach("A8");
    if (request !== undefined) return;
    const decided = Math.max(0, ...logs.map(({ index }) => index));
    const upToDate = logs.filter(({ node, index }) => voters.includes(node) && index === decided);
    if (upToDate.length > voters.length / 2) breach("A1");
    const isForgetful = remains.some(
      ({ node }) => voters.includes(node) && !upToDate.some((log) => log.node === node),
    );
    const longDead = voters.filter((node) => now - (life.diedAt.get(node) ?? now) >= recoverAfterMs);
    if (!isForgetful && longDead.length < voters.length / 2) breach("A3");
    if (now - life.linkedAt > 8 * lateMs) breach("A5");
  }

  #isOver(cohort: CohortRecord): boolean {
    return this.fleet.committed.some((log) => isDeposedBy(cohortRecordOf(log), rankOfRecord(cohort)));
  }

  #drop(node: OutlineNode, group: GroupId): void {
    const log = node.members.get(group)?.log;
    node.members.delete(group);
    if (log === undefined) return;
    const { committed } = this.fleet;
    if (!this.#isOver(cohortRecordOf(log)))
      this.breaches.push(`L1: ${group} was dropped although it is the current cohort`);
    const isKept = committed.some(
      (other) =>
        other.status !== "active" || (other.group !== group && other.taken.includes(log.spec.replicas)),
    );
    if (!isKept) this.breaches.push(`R1: spec ${log.spec.replicas} was lost when ${group} was dropped`);
  }

  #release(node: OutlineNode, group: GroupId): void {
    if (node.cohortRef?.group !== group) return;
    const { nodes, committed } = this.fleet;
    const { voters } = node.cohortRef;
    node.cohortRef = undefined;
    const isForgotten =
      nodes.filter(({ id, members }) => voters.includes(id) && !members.has(group)).length >
      voters.length / 2;
    if (!isForgotten && committed.every(({ status }) => status === "active"))
      this.breaches.push(
        `R2, L2: the replica of ${group} was stopped although the deployment was not deleted`,
      );
  }
}
