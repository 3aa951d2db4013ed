/**
 * Retransmission queue for updates that subscribers have not acked. Entries are kept per node, not per
 * cohort, so an unresponsive node needs one timer and one message for all its cohorts. The cost of a change
 * depends only on that cohort's subscribers.
 */
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { FollowingOptions } from "./options.ts";

interface Unacknowledged {
  readonly groups: Set<GroupId>;
  dueAt: Instant;
  delayMs: number;
}

export class Mail {
  readonly #options: FollowingOptions;
  readonly #open = new Map<NodeId, Unacknowledged>();
  /** The cohorts whose updates are sent in this step, by receiving node. */
  readonly #news = new Map<NodeId, Set<GroupId>>();

  constructor(options: FollowingOptions) {
    this.#options = options;
  }

  deadline(): Instant {
    let earliest = Infinity;
    for (const { dueAt } of this.#open.values()) earliest = Math.min(earliest, dueAt);
    return earliest;
  }

  add(node: NodeId, group: GroupId): void {
    const delayMs = this.#options.resendMinMs;
    const open = this.#open.get(node) ?? { groups: new Set(), dueAt: Infinity, delayMs };
    this.#open.set(node, open);
    open.groups.add(group);
    const news = this.#news.get(node);
    if (news === undefined) this.#news.set(node, new Set([group]));
    else news.add(group);
  }

  acknowledged(node: NodeId, group: GroupId): void {
    const open = this.#open.get(node);
    if (open?.groups.delete(group) !== true) return;
    open.delayMs = this.#options.resendMinMs;
    if (open.groups.size === 0) this.#open.delete(node);
  }

  forget(node: NodeId): void {
    this.#open.delete(node);
    this.#news.delete(node);
  }

  /** Returns the updates to send: new ones, and all unacked ones for nodes whose retry timer has expired. */
  take(now: Instant): readonly (readonly [NodeId, ReadonlySet<GroupId>])[] {
    for (const [node, open] of this.#open) {
      if (open.dueAt > now) continue;
      open.delayMs = Math.min(this.#options.resendMaxMs, open.delayMs * 2);
      this.#news.set(node, new Set(open.groups));
    }
    const due = [...this.#news];
    this.#news.clear();
    for (const [node] of due) {
      const open = this.#open.get(node);
      // Keep a running timer, so that an update of one cohort does not delay the retry of another.
      if (open !== undefined && (open.dueAt <= now || open.dueAt === Infinity))
        open.dueAt = now + open.delayMs;
    }
    return due;
  }
}
