/**
 * Heartbeat batching: the Raft heartbeats and heartbeat responses of all groups travel in one message per
 * peer. A node shares most of its peers with many groups, so idle traffic grows with the number of peers, not
 * of groups.
 *
 * All groups tick at the same instants, and heartbeats are held until that tick is over (`afterTickMs`). A
 * heartbeat created later waits for the next tick. The delay is at most `gridMs`, which is small compared
 * with the shortest election timeout. Responses are sent as soon as the turn that created them ends. Only a
 * group's newest heartbeat is sent, because it supersedes earlier ones.
 *
 * Idle groups quiesce and send no heartbeats. `Watch` monitors the nodes of their members instead.
 */
import { defaultConsensusOptions } from "../../core/consensus/consensus-machine.ts";
import type { Message } from "../../core/consensus/message.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import { beatsSchema } from "../../wire/consensus.ts";
import { decodeAs } from "../../wire/codec.ts";
import type { Peers } from "../peers/peers.ts";
import { Watch, type WatchPorts } from "./watch.ts";

export const beatsChannel = "beats";

/** The tick interval that all groups share. */
const gridMs = defaultConsensusOptions.tickMs;
const afterTickMs = 5;
/** Maximum number of heartbeats, and of responses, in one message. This amounts to tens of kilobytes. */
const beatsPerMessageMax = 512;

type Beat = Extract<Message, { readonly kind: "heartbeat" | "heartbeat-response" }>;

interface Held {
  readonly beats: Map<GroupId, Extract<Beat, { readonly kind: "heartbeat" }>>;
  readonly answers: Map<GroupId, Extract<Beat, { readonly kind: "heartbeat-response" }>>;
}

export interface BeatsPorts extends Omit<WatchPorts, "greet"> {
  readonly peers: Peers;
  readonly deliver: (from: NodeId, group: GroupId, message: Message) => void;
}

export class Beats {
  readonly #ports: BeatsPorts;
  readonly #watch: Watch;
  readonly #held = new Map<NodeId, Held>();
  #beatTimer: (() => void) | undefined;
  #answerTimer: (() => void) | undefined;

  constructor(ports: BeatsPorts) {
    this.#ports = ports;
    const greet = (to: NodeId): void => ports.peers.post(to, beatsChannel, { beats: [], answers: [] });
    this.#watch = new Watch({ ...ports, greet }, { self: ports.peers.self });
  }

  /** Queues the message if it is a heartbeat or a heartbeat response. Returns false for any other message. */
  take(group: GroupId, message: Message): boolean {
    const { clock } = this.#ports;
    if (message.kind === "heartbeat") {
      this.#heldFor(message.to).beats.set(group, message);
      const next = (Math.floor((clock.now() - afterTickMs) / gridMs) + 1) * gridMs + afterTickMs;
      this.#beatTimer ??= clock.at(next, () => {
        this.#beatTimer = undefined;
        this.#flush();
      });
      return true;
    }
    if (message.kind !== "heartbeat-response") return false;
    this.#heldFor(message.to).answers.set(group, message);
    this.#answerTimer ??= clock.at(clock.now(), () => {
      this.#answerTimer = undefined;
      this.#flushAnswers();
    });
    return true;
  }

  receive(from: NodeId, payload: Uint8Array): void {
    const { peers, deliver } = this.#ports;
    this.#watch.heard(from);
    const { beats, answers } = decodeAs(beatsSchema, payload);
    const envelope = { from, to: peers.self };
    const restOf = (rests: boolean | undefined) => (rests === true ? ({ rests } as const) : {});
    for (const [group, term, commit, readSequence, rests] of beats)
      deliver(from, group, { kind: "heartbeat", ...envelope, term, commit, readSequence, ...restOf(rests) });
    for (const [group, term, readSequence, rests] of answers)
      deliver(from, group, { kind: "heartbeat-response", ...envelope, term, readSequence, ...restOf(rests) });
  }

  /** Rechecks peer health after a membership change. */
  fleetChanged(): void {
    this.#watch.look();
  }

  /** Flushes pending responses, because they may be the final messages of groups that stop with this node. */
  close(): void {
    this.#watch.close();
    this.#beatTimer?.();
    this.#answerTimer?.();
    this.#flushAnswers();
    this.#held.clear();
  }

  /** Sends the queued heartbeats, together with any pending responses. */
  #flush(): void {
    for (const [to, { beats, answers }] of this.#held) this.#post(to, [...beats], [...answers]);
    this.#held.clear();
  }

  #flushAnswers(): void {
    for (const [to, { answers }] of this.#held) {
      this.#post(to, [], [...answers]);
      answers.clear();
    }
  }

  #post(
    to: NodeId,
    beats: readonly (readonly [GroupId, Extract<Beat, { readonly kind: "heartbeat" }>])[],
    answers: readonly (readonly [GroupId, Extract<Beat, { readonly kind: "heartbeat-response" }>])[],
  ): void {
    const count = Math.max(beats.length, answers.length);
    if (count > 0) this.#watch.wrote(to);
    for (let from = 0; from < count; from += beatsPerMessageMax)
      this.#ports.peers.post(to, beatsChannel, {
        beats: beats
          .slice(from, from + beatsPerMessageMax)
          .map(([group, { term, commit, readSequence, rests }]) => [
            ...[group, term, commit, readSequence],
            ...(rests === true ? [rests] : []),
          ]),
        answers: answers
          .slice(from, from + beatsPerMessageMax)
          .map(([group, { term, readSequence, rests }]) => [
            ...[group, term, readSequence],
            ...(rests === true ? [rests] : []),
          ]),
      });
  }

  #heldFor(peer: NodeId): Held {
    const held = this.#held.get(peer) ?? { beats: new Map(), answers: new Map() };
    this.#held.set(peer, held);
    return held;
  }
}
