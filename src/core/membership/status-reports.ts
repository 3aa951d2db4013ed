/**
 * A dead node cannot notify its subscribers. Each node therefore copies its subscriber list to the members
 * nearest to it, which report each change of its status, and each restart. Neighbours need no report.
 */
import { subscribersMax, type MemberRecord } from "../../model/fleet/member.ts";
import { nearestOnRing } from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { ProberParts } from "./prober.ts";
import type { Sender } from "./protocol.ts";
import { senderOf } from "./subscriptions.ts";
import { hashOf } from "./records.ts";

const REPORTERS = 5;
/** Changes of the list are batched for this long for each entry, which bounds the traffic of a long list. */
const BATCH_MS_PER_ENTRY = 10;
/** The list is sent again at this interval. A reporter drops a list after it has missed two copies. */
const REFRESH_MS = 60_000;

interface HeldList {
  readonly subscribers: readonly Sender[];
  readonly expiresAt: Instant;
  record: MemberRecord;
}

export class StatusReports {
  readonly #parts: ProberParts;
  readonly #held = new Map<NodeId, HeldList>();
  #version = 0;
  #sent = { hash: 0, length: 0, at: -Infinity };
  deadline: Instant = Infinity;

  constructor(parts: ProberParts) {
    this.#parts = parts;
  }

  onList(from: NodeId, subscribers: readonly Sender[], now: Instant): void {
    const member = this.#parts.view.get(from);
    if (member?.isRemote === false)
      this.#held.set(from, { subscribers, record: member.record, expiresAt: now + 3 * REFRESH_MS });
  }

  tick(now: Instant): void {
    const version = this.#parts.view.statusVersion;
    if (version !== this.#version) {
      this.#version = version;
      for (const list of this.#held.values()) this.#report(list, now);
      this.deadline = Math.min(this.deadline, now + BATCH_MS_PER_ENTRY * Math.max(10, this.#sent.length));
    }
    if (now >= this.deadline) this.#copyList(now);
  }

  #report(list: HeldList, now: Instant): void {
    const { view, memberTable, datagramSender } = this.#parts;
    const { id, status, meta } = list.record;
    const member = view.get(id);
    if (member?.isRemote !== false || (status === "alive" && now > list.expiresAt))
      return void this.#held.delete(id);
    const record = (list.record = member.record);
    if (record.status === status && record.meta.life === meta.life) return;
    const update = memberTable.noticeFor(id) ?? { kind: "alive", record };
    for (const to of list.subscribers)
      if (to.id !== memberTable.self.id) datagramSender.send(to.address, to.id, { kind: "gossip" }, update);
  }

  #copyList(now: Instant): void {
    const { view, memberTable, datagramSender } = this.#parts;
    const remote = [...view.all()].filter(({ isRemote }) => isRemote);
    const subscribers = remote.slice(0, subscribersMax).map(senderOf);
    this.deadline = Infinity;
    if (subscribers.length === 0 && this.#sent.length === 0) return;
    const alive = view.neighbours().flatMap(({ record }) => (record.status === "alive" ? record.id : []));
    const nearest = nearestOnRing(memberTable.self.id, alive.sort(), REPORTERS);
    const reporters = nearest.flatMap((id) => view.get(id)?.record ?? []);
    const hash = hashOf(JSON.stringify([subscribers, reporters.map(({ id, meta }) => [id, meta.life])]));
    if (hash !== this.#sent.hash || now >= this.#sent.at + REFRESH_MS) {
      this.#sent = { hash, length: subscribers.length, at: now };
      for (const { id, addresses } of reporters)
        datagramSender.send(addresses[0] ?? "", id, { kind: "subscribers", subscribers });
    }
    this.deadline = this.#sent.at + REFRESH_MS;
  }
}
