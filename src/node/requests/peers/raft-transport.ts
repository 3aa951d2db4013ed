/**
 * Transport of Raft messages between cohort members. Heartbeats of all groups are batched, and other messages
 * are sent per group.
 */
import type { Message } from "../../../core/consensus/message.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import {
  HeartbeatBatcher,
  beatsChannel,
  type HeartbeatBatcherPorts,
} from "../../cohorts/liveness/heartbeat-batcher.ts";
import { WakeNotices } from "../../cohorts/liveness/wake-notices.ts";
import { ConsensusInbox, type HandlerPorts } from "./handlers.ts";

const consensusChannel = "consensus";

export class RaftTransport {
  readonly wakeNotices: WakeNotices;
  readonly #ports: HandlerPorts;
  readonly #inbox: ConsensusInbox;
  readonly #beats: HeartbeatBatcher;

  constructor(ports: HandlerPorts & Pick<HeartbeatBatcherPorts, "membership">) {
    const { clock } = ports;
    this.#ports = ports;
    this.wakeNotices = new WakeNotices(ports);
    this.#inbox = new ConsensusInbox({ ...ports, now: () => clock.now() });
    this.#beats = new HeartbeatBatcher({
      ...ports,
      deliver: (from, group, beat) => {
        // A new group needs the health of its peers before it can quiesce.
        ports.cohortMembers.get(group)?.peers.watched(this.#beats.peerHealth);
        this.#inbox.deliver(from, group, [beat]);
      },
    });
  }

  send(group: GroupId, messages: readonly Message[], isUrgent = false): void {
    for (const [to, own] of Map.groupBy(messages, (message) => message.to)) {
      const rest = own.filter((message) => !this.#beats.tryQueue(group, message, isUrgent));
      if (rest.length > 0) this.#ports.peers.post(to, consensusChannel, { group, messages: rest });
    }
  }

  /** Returns false if the channel is not a Raft channel. */
  receive(from: NodeId, channel: string, payload: Uint8Array): boolean {
    if (channel === consensusChannel) this.#inbox.receive(from, payload);
    else if (channel === beatsChannel) this.#beats.receive(from, payload);
    else return false;
    return true;
  }

  /**
   * Passes a change of the fleet's membership to the peer health checks, on which quiescent groups depend.
   */
  fleetChanged(): void {
    this.#beats.fleetChanged();
  }

  close(): void {
    this.#beats.close();
  }
}
