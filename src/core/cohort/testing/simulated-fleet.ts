/**
 * A seeded simulation of a fleet with one cohort, for tests. A fake Raft log commits proposals in order or
 * drops them, and the network loses, duplicates and delays messages.
 */
import { defined } from "../../../model/assert.ts";
import { groupIdOf, type NodeId, type PromiseId } from "../../../model/ids.ts";
import type { InstancePhase, PromiseTerms } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import type { Instant } from "../../machine.ts";
import { createSpreadPolicy } from "../../placement/policy.ts";
import { admit, quote } from "../../placement/quote.ts";
import { createRng, type Rng } from "../../rng.ts";
import type { CohortCommand, UserChange } from "../log/commands.ts";
import { initialCohortState } from "../bootstrap.ts";
import { CohortMachine } from "../machine.ts";
import type { CohortEffect, CohortInput, VoterChange } from "../messages.ts";
import { defaultCohortOptions } from "../options.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import { Agreement } from "./agreement.ts";
import {
  deployment,
  isBad,
  keptOf,
  membersOf,
  simulatedNode,
  reportOf,
  runningOn,
  summaryOf,
  type Kept,
  type SimulatedNode as Node,
} from "./simulated-node.ts";
import { EventQueue } from "./event-queue.ts";

interface Entry {
  readonly term: number;
  readonly command: CohortCommand;
}

/**
 * Deep-copies a command as a real log would, so that the logged command shares no objects with the proposer.
 */
function copied(command: CohortCommand): CohortCommand {
  return JSON.parse(JSON.stringify(command));
}

export class World {
  readonly rng: Rng;
  readonly nodes: Node[] = [];
  hasFaults = true;
  effects = 0;
  replies = new Map<string, boolean>();
  retired = 0;
  readonly trace: string[] = [];
  readonly #timeline = new EventQueue();
  readonly log: Entry[] = [];
  #term = 0;
  #leader: Node | undefined;
  readonly #openReplies = new Set<string>();
  voters: NodeId[];
  learners: NodeId[] = [];
  readonly #agreement = new Agreement();

  get now(): Instant {
    return this.#timeline.now;
  }

  constructor(seed: number, nodeCount: number, spec: DeploymentSpec) {
    this.rng = createRng(seed);
    for (let index = 0; index < nodeCount; index++) this.nodes.push(simulatedNode(`${index}`.repeat(32)));
    this.voters = this.nodes.slice(0, nodeCount >= 3 ? 3 : 1).map((node) => node.id);
    const founder = defined(this.voters[0], "a founder");
    const state = initialCohortState({
      group: groupIdOf(deployment, 1, founder),
      deployment,
      epoch: 1,
      founder,
      spec,
      templateHash: mainContainer(spec.template).image,
      voters: this.voters,
      requestId: "founding",
      atMs: 0,
    });
    for (const node of this.nodes) if (this.voters.includes(node.id)) this.#join(node, state);
    this.elect();
  }

  #join(node: Node, state: ReturnType<typeof initialCohortState> | undefined): void {
    node.machine = new CohortMachine(
      { self: node.id, policy: createSpreadPolicy(createRng(this.rng.int(1e9))), wallOffsetMs: 0 },
      defaultCohortOptions,
      state === undefined ? undefined : decodeState(encodeState(state)),
    );
    this.feed(node, this.members());
    this.feed(node, this.config());
  }

  at(delay: number, run: () => void): void {
    this.#timeline.at(delay, run);
  }

  /**
   * Delivers a message between nodes. With faults enabled it may be delayed, duplicated or lost. A
   * powered-off node receives nothing.
   */
  send(from: Node, to: Node, run: () => void): void {
    const copies = this.hasFaults && this.rng.next() < 0.1 ? 2 : 1;
    for (let copy = 0; copy < copies; copy++) {
      if (this.hasFaults && this.rng.next() < 0.1) continue;
      const delay = this.hasFaults && this.rng.next() < 0.1 ? this.rng.int(3000) : 1 + this.rng.int(5);
      const { life } = from;
      this.at(delay, () => {
        if (to.isUp && from.life === life) run();
      });
    }
  }

  run(untilMs: number): void {
    this.#timeline.run(untilMs);
  }

  members(): CohortInput {
    return membersOf(this.nodes);
  }

  config(): CohortInput {
    return { kind: "config", voters: this.voters, learners: this.learners, joint: false };
  }

  feedAll(input: CohortInput): void {
    for (const node of this.nodes) if (node.isUp) this.feed(node, input);
  }

  /**
   * Starts a new term whose leader is a live voter with all committed entries. Without a quorum there is no
   * leader.
   */
  elect(successor?: NodeId): void {
    const able = this.nodes.filter((node) => node.isUp && this.voters.includes(node.id));
    const named = able.filter(({ id }) => id === successor);
    const term = ++this.#term;
    const live = named.length > 0 ? named : able;
    const leader = able.length > this.voters.length / 2 ? live[this.rng.int(live.length)] : undefined;
    this.#leader = leader;
    this.#reportProgress(this.learners);
    for (const node of this.nodes) {
      if (!node.isUp || node.machine === undefined) continue;
      if (node === leader) this.feed(node, { kind: "role", role: "leader", term });
      else
        this.at(this.rng.int(50), () => {
          if (this.#term === term) this.feed(node, { kind: "role", role: "follower", term });
        });
    }
  }

  get leader(): Node | undefined {
    return this.#leader;
  }

  feed(node: Node, input: CohortInput): void {
    if (!node.isUp || node.machine === undefined) return;
    const effects = node.machine.step(input, this.now);
    this.effects += effects.length;
    for (const effect of effects) {
      this.trace.push(`${this.now} ${node.id.slice(0, 1)} ${effect.kind}`);
      this.#execute(node, effect);
    }
    const deadline = node.machine.deadline();
    node.timer += 1;
    const { timer, life } = node;
    if (deadline !== undefined)
      this.at(Math.max(0, deadline - this.now), () => {
        if (node.timer === timer && node.life === life) this.feed(node, { kind: "timeout" });
      });
  }

  #execute(from: Node, effect: CohortEffect): void {
    switch (effect.kind) {
      case "propose":
        return this.#propose(from, effect.proposal, effect.command);
      case "propose-conf-change":
        return this.at(20, () => this.#changeVoters(from, effect.change));
      case "reply":
        this.#openReplies.delete(effect.requestId);
        this.replies.set(effect.requestId, effect.outcome.ok);
        return;
      case "retire":
        this.retired += 1;
        return;
      case "event":
      case "lock-answered":
      case "search":
      case "end-search":
      case "reserve-stop":
      case "leases-granted":
      case "publish-record":
        return;
      case "transfer-leadership":
        return this.at(1, () => {
          if (this.#leader === from) this.elect(effect.voter);
        });
      default:
        return this.#deliver(from, this.node(effect.to), effect);
    }
  }

  node(id: NodeId): Node {
    return defined(
      this.nodes.find((node) => node.id === id),
      `node ${id}`,
    );
  }

  #deliver(from: Node, to: Node, effect: Extract<CohortEffect, { readonly to: NodeId }>): void {
    const respond = (input: CohortInput): void => this.send(to, from, () => this.feed(from, input));
    this.send(from, to, () => {
      switch (effect.kind) {
        case "call": {
          const offer = quote(summaryOf(to), effect.request, true);
          return respond({ kind: "call-answer", callId: effect.callId, node: to.id, response: offer });
        }
        case "prepare": {
          const { replaces, templateHash } = effect;
          const response = { kind: "ready" } as const;
          return respond({ kind: "prepare-answer", node: to.id, replaces, templateHash, response });
        }
        case "award":
          return respond({
            kind: "award-answer",
            node: to.id,
            results: effect.promises.map((terms) => this.#admit(to, terms)),
          });
        case "release": {
          const known = effect.promises.filter((id) => to.promiseTable.has(id));
          for (const id of effect.promises) this.#release(to, id);
          return respond({
            kind: "release-answer",
            node: to.id,
            accepted: known,
            unknown: effect.promises.filter((id) => !known.includes(id)),
          });
        }
        case "inquire":
          return respond({
            kind: "report",
            node: to.id,
            reports: [...to.promiseTable.values()].map((kept) => reportOf(kept, this.now)),
            inquiry: effect.inquiry,
          });
        case "ack-report":
          for (const { promise, seq } of effect.acked) {
            const kept = to.promiseTable.get(promise);
            if (kept === undefined) continue;
            kept.ackedSeq = Math.max(kept.ackedSeq, seq);
            if (kept.phase === "stopped" && seq >= kept.seq) {
              to.promiseTable.delete(promise);
              to.tombstones.add(promise);
            }
          }
          for (const id of effect.unknown) this.#release(to, id);
      }
    });
  }

  #admit(node: Node, terms: PromiseTerms) {
    const refusal = admit(summaryOf(node), terms);
    if (refusal !== undefined) return { promise: terms.id, refusal };
    if (!node.promiseTable.has(terms.id)) {
      node.promiseTable.set(terms.id, keptOf(terms));
      this.#progress(node, terms.id, "starting");
    }
    return { promise: terms.id };
  }

  #progress(node: Node, id: PromiseId, phase: InstancePhase): void {
    const { life } = node;
    this.at(10 + this.rng.int(80), () => {
      const kept = node.promiseTable.get(id);
      if (kept === undefined || node.life !== life) return;
      if (kept.isReleased !== (phase === "stopped")) return;
      kept.phase = phase;
      kept.seq += 1;
      this.#report(node, kept);
      if (phase === "starting") this.#progress(node, id, "running");
      if (!isBad(kept.terms)) return;
      if (phase === "running") this.#progress(node, id, "backoff");
      if (phase !== "backoff") return;
      kept.restarts += 1;
      this.at(1000 * kept.restarts, () => {
        if (node.life === life) this.#progress(node, id, "running");
      });
    });
  }

  /**
   * Sends the replica's status report to all Raft members, and resends the report every second until it is
   * acknowledged.
   */
  #report(node: Node, kept: Kept): void {
    if (kept.ackedSeq >= kept.seq || node.promiseTable.get(kept.terms.id) !== kept) return;
    for (const to of this.nodes)
      if (to.machine !== undefined) {
        const reports = [reportOf(kept, this.now)];
        this.send(node, to, () => this.feed(to, { kind: "report", node: node.id, reports }));
      }
    const [life, seq] = [node.life, kept.seq];
    this.at(1000, () => {
      if (node.life === life && kept.seq === seq) this.#report(node, kept);
    });
  }

  #release(node: Node, id: PromiseId): void {
    const kept = node.promiseTable.get(id);
    node.tombstones.add(id);
    if (kept === undefined || kept.isReleased) return;
    kept.isReleased = true;
    this.#progress(node, id, "stopped");
  }

  #propose(from: Node, proposal: number, command: CohortCommand): void {
    const term = this.#term;
    if (this.#leader !== from || (this.hasFaults && this.rng.next() < 0.05)) {
      this.at(1, () => this.feed(from, { kind: "dropped", proposal, reason: "busy" }));
      return;
    }
    // All proposals have the same delay, so they commit in order.
    this.at(4, () => {
      if (this.#leader !== from || this.#term !== term || !from.isUp) return;
      this.log.push({ term, command: copied(command) });
      this.#applyAt(from);
      for (const node of this.nodes)
        if (node !== from) this.at(1 + this.rng.int(30), () => this.#applyAt(node));
    });
  }

  /** Applies all committed entries that the node lacks. A new Raft member gets a snapshot first. */
  #applyAt(node: Node): void {
    if (!node.isUp || node.machine === undefined) return;
    if (node.machine.state === undefined) {
      const source = this.nodes.find(
        (other) => other.machine?.state !== undefined && other.applied === this.log.length,
      );
      const state = source?.machine?.state;
      if (state === undefined) return;
      node.applied = this.log.length;
      this.feed(node, { kind: "restored", state: decodeState(encodeState(state)) });
    }
    while (node.applied < this.log.length) {
      const entry = defined(this.log[node.applied], "an entry");
      node.applied += 1;
      this.feed(node, { kind: "committed", index: node.applied + 1, ...entry });
      this.#agreement.check(node);
    }
  }

  #changeVoters(from: Node, change: VoterChange): void {
    if (this.#leader !== from) return;
    const leaves = (id: NodeId): boolean => change.remove.includes(id);
    this.voters = [...this.voters.filter((id) => !leaves(id)), ...change.promote];
    this.learners = [
      ...this.learners.filter((id) => !leaves(id) && !change.promote.includes(id)),
      ...change.addLearners,
    ];
    for (const id of change.remove) this.node(id).machine = undefined;
    for (const id of change.addLearners) {
      const learner = this.node(id);
      learner.applied = 0;
      this.#join(learner, undefined);
      this.#applyAt(learner);
    }
    this.feedAll(this.config());
    this.#reportProgress(change.addLearners);
    if (leaves(from.id)) this.at(1, () => this.elect());
  }

  #reportProgress(learners: readonly NodeId[]): void {
    for (const id of learners)
      this.at(30, () => {
        if (this.#leader !== undefined)
          this.feed(this.#leader, { kind: "peer-progress", node: id, caughtUp: true });
      });
  }

  powerOff(node: Node): void {
    if (!node.isUp) return;
    node.isUp = false;
    node.life += 1;
    this.at(300 + this.rng.int(700), () => {
      this.feedAll(this.members());
      if (this.#leader === node) this.elect();
    });
  }

  /** Marks a working node as dead for a while. */
  misjudge(node: Node): void {
    node.isMisjudged = true;
    this.feedAll(this.members());
    this.at(500 + this.rng.int(3000), () => {
      node.isMisjudged = false;
      this.feedAll(this.members());
    });
  }

  /** Starts or cancels a drain of the node. */
  drain(node: Node, isLeaving: boolean): void {
    if (node.isLeaving === isLeaving) return;
    node.isLeaving = isLeaving;
    this.feedAll(this.members());
  }

  /** Restarts the agent so quickly that the membership protocol does not notice. */
  restartAgent(node: Node): void {
    if (!node.isUp) return;
    node.isUp = false;
    node.life += 1;
    if (this.#leader === node) this.elect();
    this.powerOn(node);
  }

  powerOn(node: Node): void {
    if (node.isUp) return;
    node.isUp = true;
    if (node.machine !== undefined && !this.voters.includes(node.id) && !this.learners.includes(node.id))
      node.machine = undefined;
    const state = node.machine?.state;
    if (node.machine !== undefined) this.#join(node, state);
    for (const kept of node.promiseTable.values()) {
      kept.ackedSeq = -1;
      if (kept.isReleased && kept.phase !== "stopped") this.#progress(node, kept.terms.id, "stopped");
      else if (!kept.isReleased) this.#progress(node, kept.terms.id, "starting");
      else this.#report(node, kept);
    }
    this.at(100, () => {
      this.feedAll(this.members());
      this.#applyAt(node);
      if (this.#leader === undefined || !this.#leader.isUp) this.elect();
      else if (this.#leader !== node) this.feed(node, { kind: "role", role: "follower", term: this.#term });
      for (const id of this.learners)
        if (this.#leader !== undefined)
          this.feed(this.#leader, { kind: "peer-progress", node: id, caughtUp: true });
    });
  }

  /** Retries the request against the current leader, with the same request ID, until it succeeds. */
  request(requestId: string, change: UserChange): void {
    this.#openReplies.add(requestId);
    this.#sendRequest(requestId, change);
  }

  #sendRequest(requestId: string, change: UserChange): void {
    if (this.replies.get(requestId) === true) return;
    if (this.#leader !== undefined) this.feed(this.#leader, { kind: "request", requestId, change });
    this.at(500, () => this.#sendRequest(requestId, change));
  }

  running(): Map<number, Kept[]> {
    return runningOn(this.nodes);
  }
}
