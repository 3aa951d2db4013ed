/**
 * Retransmission queue for endpoint updates that subscribers have not acked. Entries are kept per node, not
 * per cohort, so an unresponsive node needs one timer and one message for all its cohorts. The cost of a
 * change depends only on that cohort's subscribers.
 */
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { EndpointsOptions } from "./options.ts";

interface Unacknowledged {
  readonly groups: Set<GroupId>;
  dueAt: Instant;
  delayMs: number;
}

export class RetransmitQueue {
  readonly #options: EndpointsOptions;
  readonly #unacked = new Map<NodeId, Unacknowledged>();
  /** The cohorts whose updates are sent in this step, by receiving node. */
  readonly #toSend = new Map<NodeId, Set<GroupId>>();

  constructor(options: EndpointsOptions) {
    this.#options = options;
  }

  deadline(): Instant {
    let earliest = Infinity;
    for (const { dueAt } of this.#unacked.values()) earliest = Math.min(earliest, dueAt);
    return earliest;
  }

  add(node: NodeId, group: GroupId): void {
    const delayMs = this.#options.resendMinMs;
    const unacked = this.#unacked.get(node) ?? { groups: new Set(), dueAt: Infinity, delayMs };
    this.#unacked.set(node, unacked);
    unacked.groups.add(group);
    const toSend = this.#toSend.get(node);
    if (toSend === undefined) this.#toSend.set(node, new Set([group]));
    else toSend.add(group);
  }

  acknowledged(node: NodeId, group: GroupId): void {
    const unacked = this.#unacked.get(node);
    if (unacked?.groups.delete(group) !== true) return;
    unacked.delayMs = this.#options.resendMinMs;
    if (unacked.groups.size === 0) this.#unacked.delete(node);
  }

  forget(node: NodeId): void {
    this.#unacked.delete(node);
    this.#toSend.delete(node);
  }

  /** Returns the updates to send: new ones, and all unacked ones for nodes whose retry timer has expired. */
  take(now: Instant): readonly (readonly [NodeId, ReadonlySet<GroupId>])[] {
    for (const [node, unacked] of this.#unacked) {
      if (unacked.dueAt > now) continue;
      unacked.delayMs = Math.min(this.#options.resendMaxMs, unacked.delayMs * 2);
      this.#toSend.set(node, new Set(unacked.groups));
    }
    const due = [...this.#toSend];
    this.#toSend.clear();
    for (const [node] of due) {
      const unacked = this.#unacked.get(node);
      // Keep a running timer, so that an update of one cohort does not delay the retry of another.
      if (unacked !== undefined && (unacked.dueAt <= now || unacked.dueAt === Infinity))
        unacked.dueAt = now + unacked.delayMs;
    }
    return due;
  }
}
