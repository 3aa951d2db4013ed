/**
 * A Raft group driven by a script, one command per line, that prints the results. Members behave as in the
 * product: pre-vote and check-quorum are on, and a removed leader steps down. Time advances only with `tick`
 * and `pass`.
 *
 * Commands:
 * - `group a b c ~d`: replaces the group with a new one. A tilde marks a learner.
 * - `group a b window=2 batch=1`: the same, with at most 2 appends in flight and 1 entry in each.
 * - `elect a`: elects a and informs all members, without output.
 * - `join d`: adds a member with empty state.
 * - `campaign a`: a campaigns.
 * - `tick 3 a b`: advances the clocks of a and b by 3 ticks.
 * - `dead a b`: reports to b that its leader a is dead.
 * - `watch a b c`: sets the members that every driver monitors. In `watch a b -c`, c is dead.
 * - `propose a x y`, `change a +d -b`, `read a r`, `transfer a b`: client requests to a.
 * - `settle`: delivers messages until none is left.
 * - `quietly`: like `settle`, but prints only the results, not the messages.
 * - `pass 20`: 20 times, ticks every member and runs `quietly`.
 * - `work a`: processes a's Ready batches.
 * - `deliver a vote`: delivers a's messages, or only those of one kind.
 * - `cut c`, `cut a b`, `heal`: isolates c; partitions a from b; removes all partitions.
 * - `double`: duplicates the messages in flight.
 * - `unreachable a b`: a's transport reports a failed delivery to b.
 * - `compact a 5`: a compacts its log up to index 5.
 * - `restart a`: a restarts from its stored state.
 * - `look`: prints each member's role and log.
 * - `progress a`: prints leader a's replication progress.
 */
import { assert, defined } from "../../../model/assert.ts";
import { bootstrapState, joiningState } from "../bootstrap.ts";
import type { StoredState } from "../entry-log.ts";
import type { ConfState, Entry, MemberId } from "../entry.ts";
import type { Message } from "../message.ts";
import type { RaftOptions } from "../raft-state.ts";
import { RawNode, type Ready } from "../raw-node.ts";
import {
  bytesOf,
  parseChange,
  textOf,
  formatEntry,
  formatEvent,
  formatMessage,
  formatProgress,
  formatRole,
} from "./group-notation.ts";

interface Member {
  readonly id: MemberId;
  node: RawNode;
  stored: StoredState;
  /** The state machine: all payloads applied so far. */
  state: string;
}

const electionTicks = 10;
/**
 * A size between the encoded size of one script entry and that of two entries, so that `batch=N` sets the
 * append size limit.
 */
const bytesPerEntry = 40;

export class ScriptedGroup {
  readonly #members = new Map<MemberId, Member>();
  readonly #cuts = new Set<string>();
  #inTransit: Message[] = [];
  #lines: string[] = [];
  #window = 0;
  #batch = 0;

  run(line: string): readonly string[] {
    this.#lines = [];
    const [command = "", ...args] = line.split(" ");
    const execute = this.#commands[command];
    assert(execute !== undefined, `a known command: ${line}`);
    execute(args);
    this.#writeEvents();
    return this.#lines;
  }

  readonly #commands: Readonly<Record<string, (args: readonly string[]) => void>> = {
    group: (args) => this.#found(args),
    elect: ([id]) => {
      this.#nodeOf(id).campaign("timeout");
      this.#settle(false);
      assert(this.#nodeOf(id).role === "leader", `${id} is elected: ${this.#lines.join("; ")}`);
      this.#lines = [];
    },
    join: ([id = ""]) => this.#start(id, joiningState(), ""),
    campaign: ([id]) => this.#nodeOf(id).campaign("timeout"),
    watch: (ids) => {
      const dead = ids.filter((id) => id.startsWith("-")).map((id) => id.slice(1));
      for (const { id, node } of this.#members.values())
        node.watch(new Set(ids), new Set(dead.filter((other) => other !== id)));
    },
    dead: ([leader, ...ids]) => {
      for (const id of ids) {
        assert(this.#nodeOf(id).leader === leader, `${id} follows ${leader}`);
        this.#nodeOf(id).suspectLeader();
      }
    },
    tick: ([count, ...ids]) => {
      for (let left = Number(count); left > 0; left--) for (const id of ids) this.#nodeOf(id).tick();
    },
    propose: ([id, ...texts]) => {
      for (const text of texts)
        this.#writeRefusal(id, this.#nodeOf(id).propose({ kind: "normal", data: bytesOf(text) }));
    },
    change: ([id, ...args]) =>
      this.#writeRefusal(id, this.#nodeOf(id).propose({ kind: "conf-change", change: parseChange(args) })),
    read: ([id, context = ""]) => this.#writeRefusal(id, this.#nodeOf(id).readIndex(context)),
    transfer: ([from, to = ""]) => this.#nodeOf(from).transferLeader(to),
    settle: () => this.#settle(true),
    quietly: () => this.#settle(false),
    pass: ([count]) => {
      for (let left = Number(count); left > 0; left--) {
        for (const { node } of this.#members.values()) node.tick();
        this.#settle(false);
      }
    },
    work: ([id]) => this.#work(this.#member(id)),
    deliver: ([id, kind]) => this.#deliver((one) => one.to === id && (kind ?? one.kind) === one.kind, true),
    cut: ([one = "", other]) => {
      const others = other === undefined ? [...this.#members.keys()] : [other];
      for (const id of others) this.#cuts.add(`${one}>${id}`).add(`${id}>${one}`);
    },
    heal: () => this.#cuts.clear(),
    double: () => {
      this.#inTransit = [...this.#inTransit, ...this.#inTransit];
    },
    unreachable: ([from, to = ""]) => this.#nodeOf(from).reportUnreachable(to),
    compact: ([id, index]) => this.#compact(this.#member(id), Number(index)),
    restart: ([id]) => {
      const { stored, state } = this.#member(id);
      this.#start(defined(id, "a member"), stored, state);
    },
    look: () => {
      for (const member of this.#members.values()) this.#lines.push(describe(member));
    },
    progress: ([id]) => {
      for (const [member, progress] of this.#nodeOf(id).status().progress)
        this.#lines.push(formatProgress(member, progress));
    },
  };

  #found(args: readonly string[]): void {
    this.#members.clear();
    this.#cuts.clear();
    this.#inTransit = [];
    const ids = args.filter((arg) => !arg.includes("="));
    const learners = ids.filter((id) => id.startsWith("~")).map((id) => id.slice(1));
    const voters = ids.filter((id) => !id.startsWith("~"));
    const limit = (name: string, usual: number): number =>
      Number(args.find((arg) => arg.startsWith(`${name}=`))?.slice(name.length + 1) ?? usual);
    this.#window = limit("window", 64);
    this.#batch = limit("batch", 100);
    const initial = bootstrapState(voters, new Uint8Array(0));
    const snapshot = defined(initial.snapshot, "a snapshot");
    const stored = { ...initial, snapshot: { ...snapshot, conf: { ...snapshot.conf, learners } } };
    for (const id of [...voters, ...learners]) this.#start(id, stored, "");
  }

  #start(id: MemberId, stored: StoredState, state: string): void {
    // Election timeouts follow the alphabet: a times out after 10 ticks, b after 12, and so on.
    const extraElectionTicks = 2 * (id.charCodeAt(0) - "a".charCodeAt(0));
    const options: RaftOptions = {
      id,
      electionTicks,
      heartbeatTicks: 2,
      appendBytesMax: this.#batch * bytesPerEntry,
      inflightMessagesMax: this.#window,
      inflightBytesMax: 4096,
      uncommittedBytesMax: 4096,
      isResumed: false,
      votersLearnFirst: false,
      preVote: true,
      checkQuorum: true,
      stepDownOnRemoval: true,
      yieldsToBetter: true,
      rng: { next: () => 0, int: (bound) => Math.min(extraElectionTicks, bound - 1) },
    };
    this.#members.set(id, { id, node: new RawNode(options, stored), stored, state });
  }

  #settle(logsAll: boolean): void {
    for (let isBusy = true; isBusy;) {
      for (const member of this.#members.values()) this.#work(member);
      isBusy = this.#inTransit.length > 0;
      this.#deliver(() => true, logsAll);
    }
  }

  /** Processes a member's Ready batches (store, send, apply) until none is left. */
  #work(member: Member): void {
    const { id, node } = member;
    while (node.hasReady) {
      const ready = node.ready();
      this.#writeEvents();
      if (ready.softState !== undefined) this.#lines.push(`${id} ${formatRole(node.status())}`);
      store(member, ready, node.hardState);
      this.#inTransit.push(...ready.messages, ...ready.messagesAfterPersist);
      node.persisted(ready);
      this.#apply(member, ready);
      for (const { context, index } of ready.reads)
        this.#lines.push(`${id} may answer ${context} at ${index}`);
      for (const context of ready.droppedReads) this.#lines.push(`${id} drops ${context}`);
    }
  }

  #apply(member: Member, ready: Ready): void {
    const { id, node } = member;
    if (ready.snapshot !== undefined) {
      member.state = textOf(ready.snapshot.data);
      this.#lines.push(`${id} starts over from ${ready.snapshot.index} "${member.state}"`);
    }
    for (const entry of ready.committed) {
      if (entry.kind === "conf-change") node.applyConfChange(entry.change, entry.index);
      else member.state += textOf(entry.data);
    }
    const applied = ready.committed.filter((entry) => entry.kind === "normal" && entry.data.length > 0);
    if (applied.length > 0) this.#lines.push(`${id} applies ${applied.map(formatEntry).join(", ")}`);
    node.applied(ready);
    member.stored = { ...member.stored, applied: node.log.applied };
    this.#writeEvents();
  }

  #deliver(isDue: (message: Message) => boolean, isLogged: boolean): void {
    const due = this.#inTransit.filter(isDue);
    this.#inTransit = this.#inTransit.filter((message) => !isDue(message));
    for (const message of due) {
      const isLost = this.#cuts.has(`${message.from}>${message.to}`);
      if (isLogged) this.#lines.push(`${isLost ? "lost: " : ""}${formatMessage(message)}`);
      if (!isLost) this.#members.get(message.to)?.node.step(message);
      this.#writeEvents();
    }
  }

  #compact(member: Member, index: number): void {
    const { node, state } = member;
    const conf: ConfState = node.confState;
    const snapshot = node.saveSnapshot(bytesOf(state), node.log.applied, conf, index);
    const entries = member.stored.entries.filter((entry) => entry.index > index);
    member.stored = { ...member.stored, snapshot, entries };
  }

  #writeEvents(): void {
    for (const { id, node } of this.#members.values())
      for (const event of node.takeEvents()) {
        const text = formatEvent(event);
        if (text !== undefined) this.#lines.push(`${id} ${text}`);
      }
  }

  #writeRefusal(id: MemberId | undefined, refusal: string | undefined): void {
    if (refusal !== undefined) this.#lines.push(`${id} refuses: ${refusal}`);
  }

  #member(id: MemberId | undefined): Member {
    return defined(this.#members.get(id ?? ""), `a member called ${id}`);
  }

  #nodeOf(id: MemberId | undefined): RawNode {
    return this.#member(id).node;
  }
}

/**
 * Updates the stored state. A snapshot replaces the log, and entries overwrite it from their first index on.
 */
function store(member: Member, ready: Ready, hardState: StoredState["hardState"]): void {
  const snapshot = ready.snapshot ?? member.stored.snapshot;
  const before = ready.snapshot === undefined ? member.stored.entries : [];
  const first = ready.entries[0]?.index ?? Number.POSITIVE_INFINITY;
  const entries: readonly Entry[] = [...before.filter((entry) => entry.index < first), ...ready.entries];
  member.stored = {
    hardState,
    snapshot,
    entries,
    applied: Math.max(member.stored.applied, ready.snapshot?.index ?? 0),
  };
}

function describe({ id, node, state }: Member): string {
  const { firstIndex, lastIndex, committed } = node.log;
  const entries = lastIndex < firstIndex ? [] : node.log.slice(firstIndex, lastIndex).map(formatEntry);
  const log = `${firstIndex - 1}@${node.log.term(firstIndex - 1)} [${entries.join(", ")}]`;
  const rest = node.isQuiesced ? " and rests" : "";
  return `${id} ${formatRole(node.status())}${rest}: log ${log}, committed ${committed}, state "${state}"`;
}
