/**
 * Tracks members, replica nodes and data nodes that are unknown to the membership protocol. They will never be declared
 * dead, so they count as lost after a grace period.
 */
import { expiryWaitMs } from "../../../model/cohort/lease.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import { isUnknown } from "../fleet.ts";
import { followedPrimary } from "../shared-volumes/volume-nodes.ts";
import { isOccupying } from "../state.ts";
import { earlier, type LeaderStep } from "./leader-step.ts";

export class UnknownNodes {
  readonly #self: NodeId;
  readonly #lostAt = new Map<NodeId, Instant>();
  #deadline: Instant | undefined;

  constructor(self: NodeId) {
    this.#self = self;
  }

  isLost(node: NodeId, now: Instant): boolean {
    return now >= (this.#lostAt.get(node) ?? Infinity);
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  advance(step: LeaderStep): void {
    const { state, fleet, config, now } = step;
    const relevant = new Set([...(config?.voters ?? []), ...(config?.learners ?? [])]);
    for (const promise of state.promises.values()) if (isOccupying(promise)) relevant.add(promise.node);
    // After a restore, no member may remember a node with data. The slot must still report why it waits.
    const dataOnly = new Set(state.homes.values()).difference(relevant);
    for (const node of dataOnly) relevant.add(node);
    const isRestored = state.historyOrigin === "backup" && state.copies.size === 0;
    for (const node of this.#lostAt.keys())
      if (!relevant.has(node) || !isUnknown(fleet, node)) this.#lostAt.delete(node);
    this.#deadline = undefined;
    for (const node of relevant) {
      if (node === this.#self || !isUnknown(fleet, node)) continue;
      const graceMs = isRestored && dataOnly.has(node) ? 0 : graceOf(step, node);
      const lostAt = Math.min(this.#lostAt.get(node) ?? Infinity, now + graceMs);
      this.#lostAt.set(node, lostAt);
      if (lostAt > now) this.#deadline = earlier(this.#deadline, lostAt);
    }
  }
}

/**
 * Returns how long an unknown node may take to boot. A replica with replicated volumes is down meanwhile, so it
 * waits only for its lease, which `Leases` enforces in any case. A shared volume's user follows that volume.
 */
function graceOf(step: LeaderStep, node: NodeId): number {
  const { state, options } = step;
  const held = [...state.promises.values()].filter((one) => one.node === node && isOccupying(one));
  if (held.length > 0 && state.spec.holder === undefined && followedPrimary(step) !== undefined) return 0;
  const primaries = held.filter(({ replica }) => state.copies.has(replica));
  return Math.min(options.unknownGraceMs, ...primaries.map((one) => expiryWaitMs(one.leaseDuration?.ms)));
}
