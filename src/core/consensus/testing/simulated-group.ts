import { assert, defined } from "../../../model/assert.ts";
import type { Rng } from "../../rng.ts";
import { bootstrapState, joiningState } from "../bootstrap.ts";
import { ConsensusMachine, defaultConsensusOptions } from "../consensus-machine.ts";
import { leaveJointChange } from "../confchange/conf-change.ts";
import type { ConsensusEffect, ConsensusInput } from "../effect.ts";
import type { StoredState } from "../entry-log.ts";
import type { Entry, MemberId, ConfChange, MemberChange } from "../entry.ts";
import type { Message } from "../message.ts";
import { decodeAscii, encodeAscii } from "./replay-format.ts";
import { SafetyChecker } from "./safety-checker.ts";
import { storedAfter } from "./stored-state.ts";

interface Member {
  readonly id: MemberId;
  /** Undefined while crashed. */
  machine: ConsensusMachine | undefined;
  /** The state that survives a crash. */
  stored: StoredState;
  /** Effects queued behind a persist that is not durable yet. */
  queue: ConsensusEffect[];
  /** The state machine: the payload of every applied entry, by index. */
  applied: Map<number, string>;
  lastApplied: number;
  /** The time of the last node-level heartbeat from each other node. */
  heartbeatAt: Map<MemberId, number>;
  watched: ReadonlySet<MemberId>;
  /** The whole node, including its driver, is paused until this time. */
  pausedUntil: number;
}

const ids = ["a", "b", "c", "d", "e"];
const stepMs = 20;
/**
 * Interval of node-level heartbeats, which are independent of groups. A node stops being watched after
 * `watchMs` without one.
 */
const nodeHeartbeatMs = 100;
const watchMs = 300;
/**
 * Length of the alternating busy and idle periods. An idle period has no client requests, only node and link
 * failures.
 */
const idlePeriodMs = 5_000;
/** Small limits and short timeouts: elections, snapshots and full windows are frequent. */
const groupOptions = {
  ...defaultConsensusOptions,
  tickMs: 30,
  tailEntries: 3,
  appendBytesMax: 100,
  inflightMessagesMax: 4,
};

/**
 * A simulation of one group with up to five members, in virtual time. Injected faults: lost, duplicated,
 * reordered and delayed messages, partitions, slow disks, crashes that lose non-durable writes, membership
 * changes, compactions and false suspicions. Test code.
 */
export class SimulatedGroup {
  readonly #rng: Rng;
  readonly #members = new Map<MemberId, Member>();
  readonly #checker = new SafetyChecker();
  #inTransit: { message: Message; at: number }[] = [];
  #now = 0;
  #proposals = 0;
  #sent = 0;
  #cutOff = new Set<MemberId>();
  /** For each leader, the voters that it has reported for lost entries. */
  readonly #toDemote = new WeakMap<ConsensusMachine, MemberId[]>();
  #isFaulty = true;
  /**
   * Membership changes and crashes per thousand simulation steps. Some runs have no membership changes, so
   * that the group keeps its full size.
   */
  readonly #changeRate: number;
  readonly #crashRate: number;
  /** The average number of steps that a disk write takes. */
  readonly #diskSteps: number;
  trace = 0;
  readonly counts = { committed: 0, terms: 0, crashes: 0, snapshots: 0, confChanges: 0, rests: 0 };

  constructor(rng: Rng) {
    this.#rng = rng;
    this.#changeRate = [0, 3, 30][rng.int(3)] ?? 0;
    this.#crashRate = [8, 40][rng.int(2)] ?? 0;
    this.#diskSteps = [2, 20][rng.int(2)] ?? 1;
    const initialVoters = ids.slice(0, rng.int(2) === 0 ? 3 : 5);
    const lead = rng.int(2) === 0 ? initialVoters[rng.int(initialVoters.length)] : undefined;
    for (const id of ids) {
      const stored = initialVoters.includes(id)
        ? bootstrapState(initialVoters, encode([]), lead)
        : joiningState();
      const member: Member = {
        id,
        machine: undefined,
        stored,
        queue: [],
        applied: new Map(),
        lastApplied: 0,
        heartbeatAt: new Map(),
        watched: new Set(),
        pausedUntil: 0,
      };
      this.#members.set(id, member);
      this.#start(member);
    }
    const first = this.#members.get(lead ?? "");
    if (first !== undefined) this.#step(first, { kind: "founded" });
  }

  runFaulty(steps: number): void {
    for (let i = 0; i < steps; i++) {
      this.#now += stepMs;
      this.#injectFault();
      this.#advance();
    }
  }

  /** Ends all faults; the group must then agree on a leader, commit, and bring every member up to date. */
  heal(): void {
    this.#isFaulty = false;
    this.#cutOff = new Set();
    for (const member of this.#members.values()) if (member.machine === undefined) this.#start(member);
    const limit = this.#now + 60_000;
    let marker: string | undefined;
    while (!this.#isSettled(marker)) {
      assert(this.#now < limit, `the group recovers within a minute: ${this.#describe()}`);
      this.#now += stepMs;
      this.#advance();
      const leader = this.#leader();
      if (leader?.machine?.status().conf.votersOutgoing.length !== 0 && leader !== undefined) {
        this.#step(leader, { kind: "propose-conf-change", change: leaveJointChange });
      }
      if (leader !== undefined) this.#demote(leader);
      if (marker === undefined && leader !== undefined) {
        marker = this.#propose(leader);
      } else if (marker !== undefined && !this.#isKnown(marker) && this.#rng.int(100) === 0) {
        marker = undefined;
      }
    }
    this.counts.committed = this.#checker.committedCount;
    this.counts.terms = this.#checker.termCount;
  }

  /**
   * Checks that the idle group quiesces and sends nothing. Then fails the leader without notice, and checks
   * that the group has a leader again within the usual time.
   */
  checkQuiescence(): void {
    const { conf } = defined(this.#leader()?.machine, "a leader").status();
    const members = [...conf.voters, ...conf.learners].map((id) =>
      defined(this.#members.get(id), "a member"),
    );
    // Crash the removed members, because a member that never learned of its removal would request votes
    // forever.
    for (const member of this.#live()) if (!members.includes(member)) this.#crash(member);
    if (members.length === 1) return;
    const isQuiesced = (): boolean =>
      this.#inTransit.length === 0 && members.every(({ machine }) => machine?.isQuiesced === true);
    this.#runUntil("the group quiesces", 10_000, isQuiesced);
    const before = this.#sent;
    const until = this.#now + 10_000;
    this.#runUntil("the group stays quiesced", 10_020, () => this.#now >= until || !isQuiesced());
    assert(isQuiesced() && this.#sent === before, "a quiesced group sends nothing");

    const leader = defined(this.#leader(), "a quiesced leader");
    const actions = [
      () => this.#crash(leader),
      () => {
        this.#crash(leader);
        this.#start(leader);
      },
      () => {
        leader.pausedUntil = this.#now + 8_000;
      },
      () => {
        this.#cutOff = new Set([leader.id]);
      },
    ];
    this.#pick(actions)?.();
    if (conf.voters.length < 3) return;
    const others = members.filter((member) => member !== leader);
    const leads = ({ machine }: Member): boolean => machine?.status().role === "leader";
    this.#runUntil("the group has a leader again", 5_000, () => others.some(leads) || leads(leader));
  }

  /**
   * Demotes a reported voter to a learner, as a cohort does. No disk loses entries here, but a delayed
   * rejection before a compaction looks the same to the leader.
   */
  #demote(leader: Member): void {
    const machine = defined(leader.machine, "a leader runs");
    const member = this.#toDemote.get(machine)?.find((id) => machine.status().conf.voters.includes(id));
    if (member === undefined) return;
    const changes: MemberChange[] = [{ kind: "add-learner", member }];
    const change: ConfChange = { transition: "auto", changes, context: new Uint8Array(0) };
    this.#step(leader, { kind: "propose-conf-change", change });
  }

  #runUntil(what: string, limitMs: number, condition: () => boolean): void {
    const limit = this.#now + limitMs;
    while (!condition()) {
      assert(this.#now < limit, `${what} within ${limitMs} ms: ${this.#describe()}`);
      this.#now += stepMs;
      this.#advance();
    }
  }

  #leader(): Member | undefined {
    return this.#live().find((member) => member.machine?.status().role === "leader");
  }

  #isKnown(marker: string): boolean {
    return [...this.#members.values()].some((member) => [...member.applied.values()].includes(marker));
  }

  #isSettled(marker: string | undefined): boolean {
    const leader = this.#leader();
    if (marker === undefined || leader === undefined) return false;
    const { conf } = defined(leader.machine, "a leader runs").status();
    if (conf.votersOutgoing.length > 0) return false;
    const members = [...conf.voters, ...conf.learners].map((id) =>
      defined(this.#members.get(id), "a member"),
    );
    return members.every((member) => [...member.applied.values()].includes(marker));
  }

  #live(): Member[] {
    return [...this.#members.values()].filter((member) => member.machine !== undefined);
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items.length === 0 ? undefined : items[this.#rng.int(items.length)];
  }

  #start(member: Member): void {
    const { snapshot } = member.stored;
    member.applied = decode(snapshot?.data);
    member.lastApplied = snapshot?.index ?? 0;
    member.stored = { ...member.stored, applied: snapshot?.index ?? 0 };
    const options = { ...groupOptions, id: member.id };
    member.machine = new ConsensusMachine(options, member.stored, this.#rng, this.#now);
    member.heartbeatAt = new Map();
    member.watched = new Set();
  }

  /** Simulates the node-level failure detector, and passes each member its set of watched nodes. */
  #watch(): void {
    if (this.#now % nodeHeartbeatMs !== 0) return;
    for (const from of this.#awake())
      for (const to of this.#live()) {
        const isCut = this.#cutOff.has(from.id) !== this.#cutOff.has(to.id);
        if (!isCut && !(this.#isFaulty && this.#rng.int(10) === 0)) to.heartbeatAt.set(from.id, this.#now);
      }
    for (const member of this.#awake()) {
      const reachable = ids.filter((id) => this.#now - (member.heartbeatAt.get(id) ?? -watchMs) < watchMs);
      if (reachable.length === member.watched.size && reachable.every((id) => member.watched.has(id)))
        continue;
      member.watched = new Set(reachable);
      // An unreachable node is dead or only suspect.
      const dead = ids.filter((id) => id !== member.id && !reachable.includes(id) && this.#rng.int(2) === 0);
      this.#step(member, { kind: "watched", members: member.watched, dead: new Set(dead) });
    }
  }

  #awake(): Member[] {
    return this.#live().filter(({ pausedUntil }) => pausedUntil <= this.#now);
  }

  #crash(member: Member): void {
    member.machine = undefined;
    member.queue = [];
    this.counts.crashes++;
  }

  #injectFault(): void {
    const isIdlePeriod = Math.floor(this.#now / idlePeriodMs) % 2 === 1;
    if (isIdlePeriod && this.#rng.int(10) > 0) return;
    const member = defined(this.#pick([...this.#members.values()]), "a member");
    const { machine } = member;
    const leader = this.#leader();
    if (!isIdlePeriod && leader !== undefined && this.#rng.int(12) === 0) this.#propose(leader);
    const rng = this.#rng.int(1000);
    if (member.pausedUntil > this.#now) return;
    if (machine === undefined) {
      if (rng < 60 + 4 * this.#crashRate) this.#start(member);
      return;
    }
    const machineFaults: readonly (readonly [number, () => void])[] = [
      [this.#crashRate, () => this.#crash(member)],
      [12, () => this.#redrawPartition(member)],
      [5, () => this.#pause(member)],
    ];
    const clientActions: readonly (readonly [number, () => void])[] = [
      [100, () => this.#propose(member)],
      [
        this.#changeRate,
        () => this.#step(member, { kind: "propose-conf-change", change: this.#drawChange() }),
      ],
      [15, () => this.#step(member, { kind: "campaign", leaderDead: this.#rng.int(2) === 0 })],
      [10, () => this.#startRivalry()],
      [10, () => this.#step(member, { kind: "leader-suspected" })],
      [10, () => this.#step(member, { kind: "transfer-leadership", to: this.#pick(ids) ?? "" })],
      [20, () => this.#step(member, { kind: "read-index", context: `${this.#checker.committedIndex}` })],
      [20, () => this.#takeSnapshot(member)],
      [5, () => this.#step(member, { kind: "unreachable", peer: this.#pick(ids) ?? "" })],
    ];
    let mark = 0;
    for (const [rate, inject] of isIdlePeriod ? machineFaults : [...machineFaults, ...clientActions]) {
      mark += rate;
      if (rng >= mark) continue;
      inject();
      return;
    }
  }

  #pause(member: Member): void {
    member.pausedUntil = this.#now + this.#rng.int(4000);
  }

  #redrawPartition(member: Member): void {
    this.#cutOff = new Set(this.#rng.int(3) === 0 ? [] : [member.id, this.#pick(ids) ?? ""]);
  }

  /**
   * Delivers delayed timeout-now messages, so that several members campaign simultaneously without a
   * pre-vote.
   */
  #startRivalry(): void {
    for (const { id, machine } of this.#live()) {
      const status = machine?.status();
      if (status?.leader === undefined || status.leader === id || this.#rng.int(2) === 0) continue;
      const message: Message = { kind: "timeout-now", from: status.leader, to: id, term: status.term };
      this.#inTransit.push({ message, at: this.#now });
    }
  }

  #drawChange(): ConfChange {
    const kinds = ["add-voter", "add-voter", "add-learner", "remove"] as const;
    const steps = this.#rng.int(3);
    const changes: MemberChange[] = [];
    for (let i = 0; i < steps; i++) {
      changes.push({ kind: this.#pick(kinds) ?? "add-voter", member: this.#pick(ids) ?? "a" });
    }
    const transition = this.#pick(["auto", "auto", "implicit", "explicit"] as const) ?? "auto";
    return { transition, changes, context: new Uint8Array(0) };
  }

  #propose(member: Member): string {
    const text = `p${++this.#proposals}`;
    this.#step(member, { kind: "propose", data: encodeAscii(text) });
    return text;
  }

  #takeSnapshot(member: Member): void {
    const last = lastApplied(member);
    if (last === 1) return;
    this.#step(member, { kind: "snapshot-taken", index: last, data: encode([...member.applied]) });
    this.counts.snapshots++;
  }

  #advance(): void {
    this.#watch();
    const isDue = ({ at, message }: { readonly at: number; readonly message: Message }): boolean =>
      at <= this.#now && (this.#members.get(message.to)?.pausedUntil ?? 0) <= this.#now;
    const due = this.#inTransit.filter(isDue);
    this.#inTransit = this.#inTransit.filter((one) => !isDue(one));
    for (const { message } of due) {
      const member = defined(this.#members.get(message.to), "a receiver");
      this.#step(member, { kind: "message", from: message.from, message });
    }
    for (const member of this.#awake()) {
      const deadline = member.machine?.deadline();
      if (deadline !== undefined && deadline <= this.#now) this.#step(member, { kind: "timeout" });
      if (!this.#isFaulty || this.#rng.int(this.#diskSteps) === 0) this.#flush(member);
    }
  }

  #step(member: Member, input: ConsensusInput): void {
    if (member.machine === undefined) return;
    const wasQuiesced = member.machine.isQuiesced;
    const effects = member.machine.step(input, this.#now);
    if (!wasQuiesced && member.machine.isQuiesced && member.machine.status().role === "leader")
      this.counts.rests++;
    this.#checker.observe(member.machine.status());
    this.#mix(effects.length * 31 + member.machine.status().term);
    member.queue.push(...effects);
    while (member.queue.length > 0 && member.queue[0]?.kind !== "persist") this.#execute(member);
  }

  /** Completes the disk write at the head of the queue. */
  #flush(member: Member): void {
    const head = member.queue[0];
    if (head?.kind !== "persist") return;
    member.queue.shift();
    member.stored = storedAfter(member.stored, head);
    this.#checker.observeStored(member.id, head);
    while (member.queue.length > 0 && member.queue[0]?.kind !== "persist") this.#execute(member);
    this.#step(member, { kind: "persisted", upTo: head.sequence });
  }

  #execute(member: Member): void {
    const effect = defined(member.queue.shift(), "an effect");
    switch (effect.kind) {
      case "send":
        effect.messages.forEach((message) => this.#transmit(message));
        return;
      case "restore":
        member.applied = decode(effect.snapshot.data);
        member.lastApplied = effect.snapshot.index;
        this.#reportSnapshot(member.id, true);
        return;
      case "apply":
        effect.entries.forEach((entry) => this.#apply(member, entry));
        return;
      case "snapshot-wanted":
        this.#takeSnapshot(member);
        return;
      case "read-ready":
        this.#checker.checkRead(Number(effect.context), effect.index);
        assert(lastApplied(member) >= effect.index, "a read is served only after its index is applied");
        return;
      case "event":
        assert(effect.event.kind !== "bad-message", `peers are correct: ${JSON.stringify(effect.event)}`);
        if (effect.event.kind === "conf-changed") this.counts.confChanges++;
        if (effect.event.kind === "voter-forgot")
          this.#toDemote.getOrInsert(defined(member.machine, "a leader runs"), []).push(effect.event.member);
        return;
      default:
        return;
    }
  }

  #apply(member: Member, entry: Entry): void {
    const last = lastApplied(member);
    assert(entry.index === last + 1, `entries are applied in order: ${entry.index} after ${last}`);
    this.#checker.observeApplied(entry);
    const text = entry.kind === "normal" ? decodeAscii(entry.data) : JSON.stringify(entry.change.changes);
    member.applied.set(entry.index, text);
    member.lastApplied = entry.index;
    this.#mix(entry.index * 7 + entry.term);
  }

  /**
   * Reports the result of a snapshot transfer, as a transport would. Called when the snapshot is installed or
   * lost.
   */
  #reportSnapshot(peer: MemberId, ok: boolean): void {
    for (const member of this.#live()) this.#step(member, { kind: "snapshot-sent", peer, ok });
  }

  #transmit(message: Message): void {
    this.#sent++;
    const isCut = this.#cutOff.has(message.from) !== this.#cutOff.has(message.to);
    if (isCut || (this.#isFaulty && this.#rng.int(10) === 0)) {
      if (message.kind === "snapshot") this.#reportSnapshot(message.to, false);
      return;
    }
    const delay = (): number =>
      this.#isFaulty && this.#rng.int(20) === 0 ? this.#rng.int(3000) : this.#rng.int(60);
    this.#inTransit.push({ message, at: this.#now + delay() });
    if (this.#isFaulty && this.#rng.int(20) === 0) this.#inTransit.push({ message, at: this.#now + delay() });
    if (message.kind === "snapshot" && !this.#isFaulty) return;
  }

  #describe(): string {
    const lines = this.#live().map(({ id, machine }) => {
      const { role, term, leader, commit, lastIndex, conf } = defined(machine, "a running member").status();
      return `${id} ${role}${machine?.isQuiesced === true ? " rests" : ""} term ${term} leader ${leader} commit ${commit}/${lastIndex} ${JSON.stringify(conf)}`;
    });
    return lines.join("\n");
  }

  #mix(value: number): void {
    this.trace = (Math.imul(this.trace ^ value, 0x01000193) + 1) >>> 0;
  }
}

/** Returns the last applied index. The bootstrap snapshot is at index 1. */
function lastApplied(member: Member): number {
  return Math.max(1, member.lastApplied);
}

function encode(applied: readonly (readonly [number, string])[]): Uint8Array {
  return encodeAscii(JSON.stringify(applied));
}

function decode(data: Uint8Array | undefined): Map<number, string> {
  if (data === undefined || data.byteLength === 0) return new Map();
  const parsed: [number, string][] = JSON.parse(decodeAscii(data));
  return new Map(parsed);
}
