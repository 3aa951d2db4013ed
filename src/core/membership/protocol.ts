/** Inputs, effects, events and messages of the membership state machine. */
import type { NodeId } from "../../model/ids.ts";
import type { MemberMeta, MemberRecord } from "../../model/fleet/member.ts";
import type { LostMember } from "./lost-members.ts";

/**
 * `timeout`: no response at all. `refused`: the machine responds but its agent does not, so the member gets a
 * grace period.
 */
export type SuspicionReason = "timeout" | "refused";

/** One gossiped update about a member. */
export type Update =
  | { readonly kind: "alive"; readonly record: MemberRecord }
  | {
      readonly kind: "suspect";
      readonly id: NodeId;
      readonly incarnation: number;
      /** The member whose own probe failed. */
      readonly accuser: NodeId;
      /**
       * A counter that orders the probe results for one incarnation. An even value means that the member's
       * machine did not respond at all. An odd value means that the machine responded but the agent did not
       * (see suspicion.ts).
       */
      readonly evidence: number;
    }
  | {
      readonly kind: "dead";
      readonly id: NodeId;
      readonly incarnation: number;
      readonly accuser: NodeId;
      readonly evidence: number;
    }
  | { readonly kind: "left"; readonly id: NodeId; readonly incarnation: number };

/** The sender of a datagram and its reply address. */
export interface Sender {
  readonly id: NodeId;
  readonly address: string;
}

/** The content of a datagram, without the piggybacked gossip. */
export type MessageBody =
  | { readonly kind: "ping"; readonly target: NodeId; readonly sequence: number }
  | { readonly kind: "ack"; readonly sequence: number }
  | { readonly kind: "nack"; readonly sequence: number }
  /** Asks the receiver to ping `target` and forward the ack, or to send a nack in time. */
  | {
      readonly kind: "ping-req";
      readonly target: NodeId;
      readonly targetAddress: string;
      readonly sequence: number;
      /**
       * The requester's ping timeout. The relay needs this value to send a nack before the requester's probe
       * ends.
       */
      readonly pingTimeoutMs: number;
    }
  | { readonly kind: "gossip" }
  /** The sender's side of a subscription. `digest` identifies its copy of the receiver's record. */
  | {
      readonly kind: "subscription";
      readonly isReply: boolean;
      readonly isWanted: boolean;
      readonly digest: number;
      readonly intervalMs: number;
    }
  /** Asks the receiver to report changes of the sender's status to these nodes. */
  | { readonly kind: "subscribers"; readonly subscribers: readonly Sender[] };

/** A datagram. Any datagram may carry gossip. */
export type Message = MessageBody & { readonly from: Sender; readonly updates: readonly Update[] };

/** The IDs clockwise from `first` to `last`, both included. An arc may wrap around. */
export type Arc = readonly [first: NodeId, last: NodeId];

/** Full state, exchanged over a stream. */
export interface FullState {
  readonly from: Sender;
  /** With a partial view, a request lists the records that its sender has, and the arc that it needs. */
  readonly digests?: readonly number[];
  readonly arc?: Arc;
  readonly members: readonly {
    readonly record: MemberRecord;
    /** For a suspect or dead member: the `evidence` counter of the suspicion (see `Update`). */
    readonly evidence: number;
    /**
     * For a member that is dead or has left: the time since the death or departure, so that all nodes drop
     * the member at about the same time.
     */
    readonly goneForMs: number;
  }[];
}

/**
 * The result of a stream probe, which is a TCP connection attempt to a member. `accepted` means that the
 * machine accepted the connection but the agent did not respond, as when the agent is frozen or starved of
 * CPU. `accepted` is treated like `refused`. The driver may report `accepted` immediately and `answered`
 * later, or report `accepted` at the timeout.
 */
export type StreamProbeOutcome = "answered" | "accepted" | "refused" | "timeout";

/** Inputs that a node with a full view ignores. */
export type PartialViewInput =
  /** Gives a simulated node its true neighbours before `start`, without any message or event. */
  | { readonly kind: "preload"; readonly members: readonly MemberRecord[] }
  /** Offers members to the leaf set. */
  | { readonly kind: "introduce"; readonly members: readonly MemberRecord[] }
  /** Replaces the IDs that this node subscribes to. */
  | { readonly kind: "subscribe"; readonly ids: readonly NodeId[] }
  | { readonly kind: "located"; readonly id: NodeId; readonly member: MemberRecord | undefined }
  | { readonly kind: "call-failed"; readonly id: NodeId };

export type MembershipInput =
  | PartialViewInput
  | { readonly kind: "start" }
  | { readonly kind: "timeout" }
  | { readonly kind: "datagram"; readonly from: string; readonly message: Message }
  /** Another member's state; answered by exactly one `push-pull-reply` effect with the same requestId. */
  | { readonly kind: "push-pull-request"; readonly requestId: number; readonly state: FullState }
  | { readonly kind: "push-pull-response"; readonly state: FullState }
  | { readonly kind: "stream-probe-result"; readonly member: NodeId; readonly outcome: StreamProbeOutcome }
  | { readonly kind: "join"; readonly addresses: readonly string[] }
  /**
   * Members that this node knew before its agent restarted. Each one that is missing from the member list is
   * pinged periodically.
   */
  | { readonly kind: "remember"; readonly members: readonly LostMember[] }
  /** A cached member whose agent is restarting. The member becomes a suspect, unless gossip has mentioned it. */
  | { readonly kind: "await-restart"; readonly member: MemberRecord }
  /** Bans members that were removed from the fleet. Later gossip about them is ignored. */
  | { readonly kind: "shut-out"; readonly ids: readonly NodeId[] }
  | { readonly kind: "leave" }
  | { readonly kind: "update-meta"; readonly meta: MemberMeta }
  /** The local node's addresses changed. `meta` changes in the same incarnation. */
  | { readonly kind: "update-addresses"; readonly addresses: readonly string[]; readonly meta?: MemberMeta };

export type MembershipEffect =
  /** One datagram, best effort. */
  | {
      readonly kind: "send";
      readonly to: string;
      readonly member: NodeId | undefined;
      readonly message: Message;
    }
  /**
   * Sends `state` to the peer. The reply arrives as `push-pull-response`. The driver need not report a
   * failure.
   */
  | {
      readonly kind: "push-pull";
      readonly to: string;
      readonly member: NodeId | undefined;
      readonly state: FullState;
    }
  | { readonly kind: "push-pull-reply"; readonly requestId: number; readonly state: FullState }
  /**
   * Opens a new connection to the member. The driver reports the outcome within `timeoutMs`; no report counts
   * as a timeout.
   */
  | {
      readonly kind: "stream-probe";
      readonly member: NodeId;
      readonly addresses: readonly string[];
      readonly timeoutMs: number;
    }
  /** Looks up a member. The result arrives as `located`. The driver does not report a failed lookup. */
  | { readonly kind: "locate"; readonly id: NodeId }
  | { readonly kind: "event"; readonly event: MembershipEvent };

/** Events for higher layers, the log and the API. Only `self-` events are about the local node. */
export type MembershipEvent =
  /** A member is new, or returned after being dead or having left, or has only entered a partial view. */
  | { readonly kind: "member-joined"; readonly member: MemberRecord; readonly isNewToView?: true }
  | { readonly kind: "member-updated"; readonly member: MemberRecord }
  | {
      readonly kind: "member-suspected";
      readonly member: MemberRecord;
      readonly accuser: NodeId;
      readonly isOwnProbe: boolean;
    }
  /** A member is suspect, but its machine responds. The member gets a grace period of `refusedGraceMs`. */
  | {
      readonly kind: "member-refused";
      readonly member: MemberRecord;
      readonly accuser: NodeId;
      readonly graceMs: number;
    }
  /** A suspect proved that it is alive. */
  | { readonly kind: "member-refuted"; readonly member: MemberRecord; readonly suspectedForMs: number }
  /** A member responds only to indirect pings. Traffic for that member is relayed by `through`. */
  | { readonly kind: "member-cut-off"; readonly member: MemberRecord; readonly through: NodeId }
  /** A member that responded only to indirect pings responds directly again. */
  | { readonly kind: "member-reached"; readonly member: MemberRecord }
  /** The verdict on packet loss has changed. */
  | { readonly kind: "packet-loss-changed" }
  | { readonly kind: "member-dead"; readonly member: MemberRecord; readonly detection: Detection }
  | { readonly kind: "member-left"; readonly member: MemberRecord }
  /**
   * A member that died or left long ago was dropped from the member list. A member that died is still pinged
   * periodically.
   */
  | { readonly kind: "member-forgotten"; readonly member: MemberRecord }
  /** A member is no longer in this node's partial view. The event says nothing about its status. */
  | { readonly kind: "member-out-of-view"; readonly member: MemberRecord }
  /** A subscribed ID outside the view has begun or ceased to await its lookup. */
  | { readonly kind: "member-pending"; readonly id: NodeId }
  /** Another node's state lists a member that this node did not know, as dead or left. */
  | { readonly kind: "member-already-gone"; readonly id: NodeId }
  /** Pings have stopped for a member that was dropped from the member list earlier. */
  | { readonly kind: "member-given-up"; readonly id: NodeId }
  /**
   * The local node learned that others consider it suspect or dead, and refuted that by raising its
   * incarnation.
   */
  | { readonly kind: "self-refuted"; readonly incarnation: number; readonly accuser: NodeId | undefined }
  /**
   * Another member has a record of the local node with different addresses. The record comes from before this
   * agent restarted, or from another machine with the same identity.
   */
  | { readonly kind: "self-elsewhere"; readonly addresses: readonly string[] }
  /** The local node was paused for `lateMs` and restarted its timers. */
  | { readonly kind: "self-paused"; readonly lateMs: number }
  /** The leave message was gossiped often enough, and the process may exit. */
  | { readonly kind: "self-left" }
  /** An invalid datagram or state was dropped. */
  | { readonly kind: "message-rejected"; readonly from: string; readonly reason: string };

/** Details of how a death was detected. */
export interface Detection {
  readonly reason: SuspicionReason;
  /** The node that declared the death: the local node, or the member whose update arrived first. */
  readonly accuser: NodeId;
  /** Number of nodes known to have probed the dead member without success. */
  readonly accusers: number;
  /** Time from the first suspicion seen here to the death, or 0 if there was no suspicion. */
  readonly suspectedForMs: number;
}

/** Collects the effects of one step in order. */
export class Outbox {
  #effects: MembershipEffect[] = [];

  push(effect: MembershipEffect): void {
    this.#effects.push(effect);
  }

  event(event: MembershipEvent): void {
    this.#effects.push({ kind: "event", event });
  }

  take(): readonly MembershipEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }
}
