/**
 * Heartbeat batching: the Raft heartbeats and heartbeat responses of all groups travel in one message per
 * peer. Many groups on a node have the same peers, so heartbeat traffic grows with the number of peers, not
 * of groups.
 *
 * All groups tick at the same instants, and heartbeats are held until `afterTickMs` after the tick. A
 * heartbeat created later waits for the next tick. The delay is at most `tickIntervalMs`, which is small
 * compared with the shortest election timeout. Responses are sent as soon as the turn that created them ends,
 * and so are the heartbeats for which a user's read waits.
 * Only a group's newest heartbeat is sent, because it supersedes earlier ones.
 *
 * Idle groups quiesce and send no heartbeats. `PeerMonitor` monitors their members' nodes instead.
 */
import { defaultConsensusOptions } from "../../../core/consensus/consensus-machine.ts";
import type { Message } from "../../../core/consensus/message.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { heartbeatBatchSchema } from "../../../wire/cohort/consensus.ts";
import { decodeAs } from "../../../wire/encoding/codec.ts";
import type { Peers } from "../../peers/peers.ts";
import type { PeerHealth } from "./group-peers.ts";
import { PeerMonitor, type PeerMonitorPorts } from "./peer-monitor.ts";

export const beatsChannel = "beats";

/** The tick interval that all groups share. */
const tickIntervalMs = defaultConsensusOptions.tickMs;
const afterTickMs = 5;
/** Maximum number of heartbeats, and of responses, in one message. A full message has tens of kilobytes. */
const beatsPerMessageMax = 512;

type Beat = Extract<Message, { readonly kind: "heartbeat" | "heartbeat-response" }>;

interface PendingBatch {
  readonly beats: Map<GroupId, Extract<Beat, { readonly kind: "heartbeat" }>>;
  readonly answers: Map<GroupId, Extract<Beat, { readonly kind: "heartbeat-response" }>>;
}

export interface HeartbeatBatcherPorts extends Omit<PeerMonitorPorts, "sendKeepalive"> {
  readonly peers: Peers;
  readonly deliver: (from: NodeId, group: GroupId, message: Message) => void;
}

export class HeartbeatBatcher {
  readonly #ports: HeartbeatBatcherPorts;
  readonly #watch: PeerMonitor;
  readonly #pending = new Map<NodeId, PendingBatch>();
  #beatTimer: (() => void) | undefined;
  #responseTimer: (() => void) | undefined;
  #isUrgent = false;

  constructor(ports: HeartbeatBatcherPorts) {
    this.#ports = ports;
    const sendKeepalive = (to: NodeId): void =>
      ports.peers.post(to, beatsChannel, { beats: [], answers: [] });
    this.#watch = new PeerMonitor({ ...ports, sendKeepalive }, { self: ports.peers.self });
  }

  /** Queues the message if it is a heartbeat or a heartbeat response. Returns false for any other message. */
  tryQueue(group: GroupId, message: Message, isUrgent = false): boolean {
    const { clock } = this.#ports;
    if (message.kind === "heartbeat") {
      this.#pendingFor(message.to).beats.set(group, message);
      if (isUrgent) {
        this.#isUrgent = true;
        this.#flushAfterTurn();
        return true;
      }
      const next =
        (Math.floor((clock.now() - afterTickMs) / tickIntervalMs) + 1) * tickIntervalMs + afterTickMs;
      this.#beatTimer ??= clock.at(next, () => {
        this.#beatTimer = undefined;
        this.#flush();
      });
      return true;
    }
    if (message.kind !== "heartbeat-response") return false;
    const { beats, answers } = this.#pendingFor(message.to);
    // The sender no longer leads. Its queued heartbeat would arrive last, and could quiesce the peer again.
    beats.delete(group);
    answers.set(group, message);
    this.#flushAfterTurn();
    return true;
  }

  #flushAfterTurn(): void {
    const { clock } = this.#ports;
    this.#responseTimer ??= clock.at(clock.now(), () => {
      this.#responseTimer = undefined;
      if (this.#isUrgent) this.#flush();
      else this.#flushResponses();
      this.#isUrgent = false;
    });
  }

  receive(from: NodeId, payload: Uint8Array): void {
    const { peers, deliver } = this.#ports;
    this.#watch.received(from);
    const { beats, answers } = decodeAs(heartbeatBatchSchema, payload);
    const envelope = { from, to: peers.self };
    const restOf = (rests: boolean | undefined) => (rests === true ? ({ rests } as const) : {});
    for (const [group, term, commit, readSequence, rests] of beats)
      deliver(from, group, { kind: "heartbeat", ...envelope, term, commit, readSequence, ...restOf(rests) });
    for (const [group, term, readSequence, rests] of answers)
      deliver(from, group, { kind: "heartbeat-response", ...envelope, term, readSequence, ...restOf(rests) });
  }

  get peerHealth(): PeerHealth {
    return this.#watch.health;
  }

  /** Rechecks peer health after a membership change. */
  fleetChanged(): void {
    this.#watch.check();
  }

  /** Flushes pending responses, because they may be the final messages of groups that stop with this node. */
  close(): void {
    this.#watch.close();
    this.#beatTimer?.();
    this.#responseTimer?.();
    this.#flushResponses();
    this.#pending.clear();
  }

  /** Sends the queued heartbeats, together with any pending responses. */
  #flush(): void {
    for (const [to, { beats, answers }] of this.#pending) this.#post(to, [...beats], [...answers]);
    this.#pending.clear();
  }

  #flushResponses(): void {
    for (const [to, { answers }] of this.#pending) {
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
    if (count > 0) this.#watch.sent(to);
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

  #pendingFor(peer: NodeId): PendingBatch {
    const pending = this.#pending.get(peer) ?? { beats: new Map(), answers: new Map() };
    this.#pending.set(peer, pending);
    return pending;
  }
}
