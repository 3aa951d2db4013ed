/**
 * The checks that compare the log's records with the disks throughout a storm:
 * - R10: an intact, current copy on a healthy machine with a quorum leads to a replica that commits. The copy
 *   still counts after a copy that did not work has outdated it.
 * - R11: without faults, a slot that had two intact, current copies never has fewer.
 * - R12: the log reports a difference only between copies of which a fault has damaged one.
 * - R13: no fast failover gives up a replica whose other copy is outdated (F2, F3).
 */
import type { CohortState } from "../../src/core/cohort/state.ts";
import { causeText } from "../../src/model/causes/cause.ts";
import type { SimulatedNode } from "../world/world.ts";
import { checkToCommitMs, type ImageDamage } from "./damage.ts";
import type { ObservedFleet } from "./observed-fleet.ts";
import { isExempt } from "../checkers/exemptions.ts";

/** Covers the detection of a hang (22 s), the pause between two handovers (30 s) and a start (10 s), on a slow clock. */
const outageMsMax = 70_000;
/** A comparison may report damage that later writes have just overwritten. */
const lateResultMs = 15_000;
const fastFailover = causeText("fast-failover");

export class AvailabilityChecker {
  /** Enables R11. */
  expectsTwoCopies = false;
  readonly #fleet: ObservedFleet;
  readonly #damage: ImageDamage;
  /** By slot, since when the conditions of R10 have held. */
  readonly #runnableSince = new Map<number, number>();
  readonly #lastDamagedAt = new Map<number, number>();
  /** By slot, a current copy that does not work, and the intact copy that was still current some time later. */
  readonly #broken = new Map<number, { node: SimulatedNode; since: number; successor?: SimulatedNode }>();

  constructor(fleet: ObservedFleet, damage: ImageDamage) {
    this.#fleet = fleet;
    this.#damage = damage;
  }

  /** The longest time for which any replica could have committed, and has not. */
  get outageMs(): number {
    const { world, checker } = this.#fleet;
    const starts = [...this.#runnableSince].map(([slot, at]) => Math.max(at, checker.acknowledgedAt(slot)));
    return world.clock.now() - Math.min(world.clock.now(), ...starts);
  }

  check(): void {
    const fleet = this.#fleet;
    const { state, checker } = fleet;
    const now = fleet.world.clock.now();
    for (const replica of this.#runnableSince.keys())
      if (state === undefined || !this.#isRunnable(state, replica)) this.#runnableSince.delete(replica);
    if (state === undefined) return;
    this.#checkFastFailovers(state);
    // A deployment that is created again has a new record.
    for (const replica of this.#broken.keys()) if (!state.copies.has(replica)) this.#broken.delete(replica);
    for (const [replica, { difference }] of state.copies) {
      this.#trackBrokenCopy(state, replica);
      if (!this.#runnableSince.has(replica) && this.#isRunnable(state, replica))
        this.#runnableSince.set(replica, now);
      if (this.expectsTwoCopies && fleet.intactHolders(replica).length < 2)
        checker.report(`R11: db/${replica} has fewer than two current copies without a fault`);
      const wasDamaged = now - (this.#lastDamagedAt.get(replica) ?? -Infinity) < lateResultMs;
      // A former peer may return with the later writes long after the slot has two intact copies again.
      const isFork =
        difference?.kind === "history" && isExempt("copy forked by a restore", checker.hasForked(replica));
      if (this.#damage.unrepaired.has(replica) || isFork || (wasDamaged && difference !== undefined))
        this.#lastDamagedAt.set(replica, now);
      else if (difference !== undefined)
        checker.report(`R12: the intact copies of db/${replica} have a difference in ${difference.kind}`);
    }
    if (this.outageMs > outageMsMax)
      checker.report("R10: a replica commits nothing, although a healthy node has an intact, current copy");
  }

  #checkFastFailovers({ history }: CohortState): void {
    for (const [at, { cause, replica = 0 }] of history.entries()) {
      if (cause !== fastFailover) continue;
      const last = (code: "copy-outdated" | "copy-current"): number => {
        const text = causeText(code, { replica });
        return history.findLastIndex((event, index) => index < at && event.cause === text);
      };
      this.#fleet.world.occurred.add("fast failover");
      if (last("copy-outdated") > last("copy-current"))
        this.#fleet.checker.report(`R13: db/${replica} fails over early without a second current copy`);
    }
  }

  #trackBrokenCopy({ copies }: CohortState, replica: number): void {
    const fleet = this.#fleet;
    const now = fleet.world.clock.now();
    const current = copies.get(replica)?.current ?? [];
    const node = fleet.world.nodes.find((one) => current.includes(one.id) && !this.#works(one, replica));
    if (node === undefined || fleet.checker.disruptedUntil > now) return void this.#broken.delete(replica);
    const broken = this.#broken.get(replica);
    if (broken?.node !== node) return void this.#broken.set(replica, { node, since: now });
    const successor = fleet.intactHolders(replica).find((other) => other !== node);
    if (successor !== undefined && now - broken.since >= checkToCommitMs) broken.successor = successor;
  }

  #works(node: SimulatedNode, replica: number): boolean {
    const { isDiskHung, failsMounts, mounts } = node.disks;
    if (isDiskHung || !this.#fleet.hasIntactCopy(node, replica)) return false;
    const mount = mounts.get(this.#fleet.copyOn(node, replica)?.id ?? "");
    return mount === undefined || mount.failure !== undefined ? !failsMounts : !mount.isHung;
  }

  #isRunnable({ spec }: CohortState, replica: number): boolean {
    const fleet = this.#fleet;
    if (replica >= spec.replicas || spec.template.copies === undefined) return false;
    if (fleet.checker.disruptedUntil > fleet.world.clock.now()) return false;
    const successor = this.#broken.get(replica)?.successor;
    const isIntact = successor !== undefined && fleet.hasIntactCopy(successor, replica);
    return [...fleet.intactHolders(replica), ...(isIntact ? [successor] : [])].some(
      ({ agent, disks, name }) => agent !== undefined && !disks.isSick && !fleet.drained.has(name),
    );
  }
}
