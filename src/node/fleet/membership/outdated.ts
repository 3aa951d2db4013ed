/**
 * Handling of outdated machines, whose release is too old to share a fleet with this release.
 *
 * The membership protocol keeps probing an outdated machine. All fleet members therefore know its name and
 * notice when it is upgraded. Its gossiped status also agrees with that from nodes on the last release, which may
 * still work with it. All layers above membership see the machine as dead and receive none of its messages.
 */
import type { FullState, Message } from "../../../core/membership/protocol.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { isOutdated, formatOutdated } from "../../../model/fleet/protocol.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Transport, TransportHandlers } from "../../../ports/transport.ts";
import { encode, decode } from "../../../wire/encoding/codec.ts";
import { directoryChannel } from "../directory/directory.ts";
import { WireError } from "../../../wire/encoding/wire-error.ts";

export interface OutdatedPorts {
  readonly transport: Pick<Transport, "post">;
  readonly logger: Logger;
  /** Returns the member's unmodified gossip record. */
  readonly record: (id: NodeId) => MemberRecord | undefined;
}

export class Outdated {
  readonly #ports: OutdatedPorts;
  readonly #self: NodeId;
  readonly #logged = new Set<NodeId>();

  constructor(ports: OutdatedPorts, self: NodeId) {
    this.#ports = ports;
    this.#self = self;
  }

  has(id: NodeId): boolean {
    return this.#is(this.#ports.record(id));
  }

  /** Returns the member, marked as dead if it is outdated. */
  counted<Found extends MemberRecord | undefined>(member: Found): Found {
    return this.#is(member) && member?.status !== "left" ? { ...member, status: "dead" } : member;
  }

  allCounted(members: readonly MemberRecord[]): readonly MemberRecord[] {
    return members.map((member) => this.counted(member));
  }

  /** Logs once that the member is outdated. */
  note(member: MemberRecord): void {
    const { id, name, status } = member;
    if (!this.#is(member) || status !== "alive") this.#logged.delete(id);
    else if (!this.#logged.has(id)) {
      this.#logged.add(id);
      this.#ports.logger.warn(formatOutdated(name), { member: id });
    }
  }

  /**
   * Removes the gossip records of other members from an outdated sender's message. Those records are
   * incomplete, because the sender has dropped the fields that it does not know.
   */
  message(message: Message): Message {
    const { id } = message.from;
    if (!this.has(id)) return message;
    const updates = message.updates.filter((one) => one.kind !== "alive" || one.record.id === id);
    return { ...message, updates };
  }

  /** Filters a full state like `message`, and asks an outdated sender to upgrade. */
  state(state: FullState): FullState {
    const own = state.members.find(({ record }) => record.id === state.from.id);
    if (own === undefined || !this.#is(own.record)) return state;
    // An outdated agent does not log why it is refused, but it logs any message that it cannot decode. So
    // send the upgrade notice as an undecodable directory message.
    this.#ports.transport.post(own.record, directoryChannel, encode(formatOutdated("this machine")));
    return { ...state, members: [own] };
  }

  /** Logs the upgrade notice that a later release sends in `state`. Returns false for any other rejected post. */
  logNotice(from: NodeId, channel: string, payload: Uint8Array, error: unknown): boolean {
    const isDecodable = error instanceof WireError && error.code === "mismatch";
    const notice = channel === directoryChannel && isDecodable ? decode(payload) : undefined;
    if (typeof notice !== "string") return false;
    this.#ports.logger.warn("a member of the fleet refuses this node", { from, reason: notice });
    return true;
  }

  /**
   * Wraps `handlers` so that they reject everything from an outdated machine except datagrams and the RPC
   * `except`.
   */
  rejectOutdated(handlers: TransportHandlers, except: string): TransportHandlers {
    return {
      datagram: (from, payload) => handlers.datagram(from, payload),
      post: (from, channel, payload) => (this.has(from) ? undefined : handlers.post(from, channel, payload)),
      call: async (from, method, payload) => {
        if (method !== except && this.has(from)) throw new Error(formatOutdated("the calling machine"));
        return handlers.call(from, method, payload);
      },
      open: (from, method, header, stream) =>
        this.has(from) ? stream.abort() : handlers.open(from, method, header, stream),
    };
  }

  #is(member: MemberRecord | undefined): boolean {
    return member !== undefined && member.id !== this.#self && isOutdated(member.meta.protocolVersions[1]);
  }
}
