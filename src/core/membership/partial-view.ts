/** The part of the membership state machine that runs only in a fleet with partial views. */
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { Instant } from "../machine.ts";
import { subjectOf } from "./broadcast-queue.ts";
import { LeafSet } from "./leaf-set.ts";
import type { MembershipOptions } from "./options.ts";
import type { ProberParts } from "./prober.ts";
import type { FullState, Message, PartialViewInput, Update } from "./protocol.ts";
import { isSameContent } from "./records.ts";
import { StatusReports } from "./status-reports.ts";
import { Subscriptions } from "./subscriptions.ts";
import { isPresent } from "./view.ts";

export class PartialView {
  readonly leafSet: LeafSet;
  readonly subscriptions: Subscriptions;
  readonly #reports: StatusReports;
  readonly #parts: ProberParts;
  #isMerging = false;

  constructor(parts: ProberParts, options: MembershipOptions) {
    this.#parts = parts;
    this.subscriptions = new Subscriptions(parts, options);
    this.leafSet = new LeafSet(parts, options, (id) => this.subscriptions.has(id));
    this.#reports = new StatusReports(parts);
  }

  /** Returns whether to gossip an update. Another node's state may be old, and could revive the dead. */
  isNew(update: Update): boolean {
    const id = subjectOf(update);
    return id === this.#parts.memberTable.self.id || (!this.#isMerging && this.#parts.view.isNeighbour(id));
  }

  handle(input: PartialViewInput, now: Instant): void {
    const { view, memberTable } = this.#parts;
    switch (input.kind) {
      case "preload":
        return this.leafSet.preload(input.members, now);
      case "introduce": {
        const members = input.members.filter(({ status }) => status === "alive").map(entryOf);
        return this.merge({ from: memberTable.sender, members }, now);
      }
      case "subscribe":
        return this.subscriptions.want(input.ids, now);
      case "located":
        this.subscriptions.onLocated(input.id, input.member, now);
        // A dead neighbour is a witness for the directory, and must outlast the subscription.
        if (input.member?.status === "dead" && view.get(input.id) !== undefined)
          this.leafSet.admit([entryOf(input.member)], input.id, now);
        return;
      case "call-failed":
        if (view.get(input.id)?.record.status === "alive") view.probeNow(input.id);
        return this.subscriptions.lookUp(input.id, now);
    }
  }

  merge(state: FullState, now: Instant): void {
    const { view, memberTable, datagramSender } = this.#parts;
    this.#isMerging = true;
    this.leafSet.admit(state.members, state.from.id, now);
    const members = state.members.filter(
      ({ record: { id } }) => id === memberTable.self.id || view.get(id) !== undefined,
    );
    datagramSender.notify(memberTable.applyState({ ...state, members }, now));
    this.#isMerging = false;
  }

  /** Handles a datagram whose updates the member table has applied to the members in the view. */
  onDatagram(from: string, message: Message, now: Instant): void {
    const { memberTable, datagramSender } = this.#parts;
    const sender = message.from.id;
    for (const update of message.updates) {
      if (update.kind !== "alive") continue;
      const { record } = update;
      if (record.id === sender) this.#correct(from, record);
      // A ping has its sender's record only if the receiver is in the sender's leaf set.
      const isMutual = record.id === sender && message.kind === "ping";
      if ((isMutual || !this.leafSet.isRepairing) && this.leafSet.covers(record.id))
        this.leafSet.admit([entryOf(record)], sender, now);
    }
    if (message.kind === "subscription") return this.subscriptions.onMessage(from, message, now);
    if (message.kind === "subscribers") this.#reports.onList(sender, message.subscribers, now);
    // Gossip would not carry a refutation to an accuser that is outside the leaf set, or considered dead.
    const [first] = message.updates;
    if (
      first?.kind !== "alive" &&
      first?.id === memberTable.self.id &&
      isPresent({ record: memberTable.self })
    )
      datagramSender.sendWithSelf(from, sender, { kind: "gossip" });
  }

  tick(now: Instant): void {
    this.leafSet.tick(now);
    this.subscriptions.tick(now);
    this.#reports.tick(now);
  }

  deadline(): Instant {
    return Math.min(this.leafSet.deadline, this.subscriptions.deadline, this.#reports.deadline);
  }

  /** Shows a restarted member the record of its earlier run, which its neighbours may not have (M1). */
  #correct(address: string, record: MemberRecord): void {
    const held = this.#parts.view.get(record.id)?.record;
    if (held?.status !== "alive" || held === record) return;
    if (held.incarnation > record.incarnation || !isSameContent(held, record))
      this.#parts.datagramSender.send(
        address,
        record.id,
        { kind: "gossip" },
        { kind: "alive", record: held },
      );
  }
}

function entryOf(record: MemberRecord): FullState["members"][number] {
  return { record, evidence: 0, goneForMs: 0 };
}
