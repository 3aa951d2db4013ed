/**
 * Builds membership datagrams. Each datagram has the message body, then any suspect or dead update about the
 * receiver (so that the receiver can refute the update), then as much gossip as fits.
 */
import type { NodeId } from "../../model/ids.ts";
import { updateBytes, type BroadcastQueue } from "./broadcast-queue.ts";
import type { MembershipOptions } from "./options.ts";
import type { MessageBody, Outbox, Update } from "./protocol.ts";
import type { Notice, MemberTable } from "./member-table.ts";
import { retransmitLimit } from "./timing.ts";
import type { View } from "./view.ts";

/** Bytes reserved in each datagram for everything other than gossip. */
const BODY_BYTES = 200;

export interface DatagramSenderParts {
  readonly view: View;
  readonly queue: BroadcastQueue;
  readonly memberTable: MemberTable;
  readonly outbox: Outbox;
}

export class DatagramSender {
  readonly #parts: DatagramSenderParts;
  readonly #options: MembershipOptions;

  constructor(parts: DatagramSenderParts, options: MembershipOptions) {
    this.#parts = parts;
    this.#options = options;
  }

  /** Sends `body` to `address`. `member` is the node expected there, if known. */
  send(address: string, member: NodeId | undefined, body: MessageBody, extra?: Update): void {
    const { view, queue, memberTable, outbox } = this.#parts;
    const notice = extra ?? (member === undefined ? undefined : memberTable.noticeFor(member));
    const first = notice === undefined ? [] : [notice];
    const bytes = this.#options.datagramBytes - BODY_BYTES - (notice === undefined ? 0 : updateBytes(notice));
    const limit = retransmitLimit(this.#options.retransmitMult, view.presentCount + 1);
    const wantsGossip = this.#options.viewSize === undefined || view.isNeighbour(member ?? "");
    const gossip = wantsGossip ? queue.take(bytes, limit, notice === undefined ? undefined : member) : [];
    const updates = [...first, ...gossip];
    if (body.kind === "gossip" && updates.length === 0) return;
    outbox.push({
      kind: "send",
      to: address,
      member,
      message: { ...body, from: memberTable.sender, updates },
    });
  }

  notify(notices: readonly Notice[]): void {
    for (const { member, update } of notices)
      this.send(member.addresses[0] ?? "", member.id, { kind: "gossip" }, update);
  }

  /** Like `send`, but with this node's own record in place of gossip. */
  sendWithSelf(address: string, member: NodeId, body: MessageBody): void {
    const { memberTable, outbox } = this.#parts;
    const updates = [memberTable.noticeFor(member) ?? [], memberTable.ownUpdate].flat();
    outbox.push({
      kind: "send",
      to: address,
      member,
      message: { ...body, from: memberTable.sender, updates },
    });
  }
}
