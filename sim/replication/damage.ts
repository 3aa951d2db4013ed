/**
 * Damage to images. Unlike other faults, damage lasts until Muster or the user replaces the copy. A slot has one
 * damaged copy at a time, and only while another copy is intact and current.
 */
import type { MemoryCopy } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import {
  fileSystemErrors,
  superblock,
  type MemoryImage,
} from "../../src/adapters/replicated-disks/memory-image.ts";
import type { SimulatedNode } from "../world/world.ts";
import { MachineSnapshots, undetectableSnapshots } from "./machine-snapshots.ts";
import type { ObservedFleet } from "./observed-fleet.ts";
import { isExempt } from "../checkers/exemptions.ts";

export const damageKinds = [
  "deleted image",
  "truncated image",
  "bad superblock",
  "file system errors",
  "lost blocks",
  "reverted image",
  "restored machine",
] as const;
export type DamageKind = (typeof damageKinds)[number];

/** The kinds that leave the image file's length and revision as they are. */
export const fileSystemDamage: readonly DamageKind[] = [
  "bad superblock",
  "file system errors",
  "lost blocks",
];

export interface Damage {
  readonly kind: DamageKind;
  readonly node: SimulatedNode;
  readonly at: number;
  /** The time for which a request that the node has sent before the damage may still be committed. */
  readonly pendingMs: number;
}

/** Longer than the interval at which the copies exchange their revisions. */
const snapshotEveryMs = 3_000;
/** The time in which a restored machine gets the log from its leader. */
const catchUpMs = 10_000;
/** The time between a node's last check of its image and the log entry that relies on the check. */
export const checkToCommitMs = 1_000;
/** The same time for a `begin` that follows a probe, and then waits for an election. */
const probeToCommitMs = 5_000;

export class ImageDamage {
  /** By slot, the damage since the slot last had two intact, current copies. */
  readonly unrepaired = new Map<number, Damage>();
  /** When each node last probed its disk. */
  readonly probedAt = new Map<SimulatedNode, number>();
  readonly #fleet: ObservedFleet;
  readonly #snapshots = new WeakMap<MemoryImage, readonly MemoryCopy[]>();
  readonly #machines: MachineSnapshots;
  #snapshotAt = 0;

  constructor(fleet: ObservedFleet) {
    this.#fleet = fleet;
    this.#machines = new MachineSnapshots(fleet);
  }

  /** Damages one of the node's copies, or restores its whole machine, if the fleet can do without that data. */
  inject(kind: DamageKind, node: SimulatedNode, forMs: number): void {
    if (kind === "restored machine") return this.#restoreMachine(node, forMs);
    const fleet = this.#fleet;
    const { world, checker } = fleet;
    const copies = [...node.disks.copies.values()].filter((copy) => this.#isDispensable(node, copy));
    if (copies.length === 0) return;
    const { id, image, metadata } = fleet.pick(copies);
    const mount = node.disks.mounts.get(id);
    if (kind === "reverted image") {
      const snapshots = this.#snapshots.get(image)?.slice(0, -undetectableSnapshots) ?? [];
      if (isExempt("no damage that leaves no evidence", snapshots.length === 0)) return;
      const snapshot = fleet.pick(snapshots.slice(-3));
      this.#snapshots.delete(image);
      image.overwrite(snapshot.image);
    } else if (kind === "deleted image") image.file = "deleted";
    else if (kind === "truncated image") image.overwrite();
    else {
      if (kind === "bad superblock") image.corrupt(superblock, "");
      else image.corrupt(fileSystemErrors, "bad inode");
      // A running comparison could repair the inode and miss the blocks. Only `verify` finds such damage.
      const isCompared = metadata.state === "inconsistent" && metadata.checkpoint === undefined;
      if (kind === "lost blocks" && !isExempt("no damage that leaves no evidence", isCompared))
        for (const block of image.blocks.keys()) if (block.startsWith("data")) image.corrupt(block, "");
      mount?.fail("other", "ext4 has found an error");
    }
    world.occurred.add(kind);
    world.trace(`damage: ${kind} of db/${metadata.replica} on ${node.name}`);
    checker.damaged.set(image, { mount });
    this.#record(metadata.replica, kind, node);
  }

  /** A machine without a copy may still be a voter, so its restore concerns every slot. */
  #restoreMachine(node: SimulatedNode, forMs: number): void {
    const fleet = this.#fleet;
    const { world, checker, state } = fleet;
    const slots = [...(state?.copies.keys() ?? [])];
    if (
      state === undefined ||
      isExempt("no restore of a plain volume", state.spec.template.copies === undefined) ||
      slots.length === 0
    )
      return;
    if (!slots.every((replica) => this.#hasOtherCopy(node, replica)) || !checker.canDoWithout(node)) return;
    if (!this.#machines.restore(node)) return;
    fleet.restarts.set(node, world.clock.now() + forMs);
    checker.disruptedUntil = Math.max(checker.disruptedUntil, world.clock.now() + forMs);
    world.occurred.add("restored machine");
    world.trace(`damage: ${node.name} is restored from a snapshot`);
    for (const { image } of node.disks.copies.values()) checker.damaged.set(image, { mount: undefined });
    for (const replica of slots) {
      checker.restored.add(replica);
      this.#record(replica, "restored machine", node);
    }
  }

  #record(replica: number, kind: DamageKind, node: SimulatedNode): void {
    const at = this.#fleet.world.clock.now();
    const pendingMs = Math.max(
      checkToCommitMs,
      (this.probedAt.get(node) ?? -Infinity) + probeToCommitMs - at,
    );
    this.unrepaired.set(replica, { kind, node, at, pendingMs });
  }

  /** Takes snapshots, and notices repairs. */
  observe(): void {
    const fleet = this.#fleet;
    const now = fleet.world.clock.now();
    for (const [replica, { node, at, pendingMs }] of this.unrepaired) {
      const record = fleet.state?.copies.get(replica);
      const isOnlyCopy = record?.current.every((id) => id === node.id) === true;
      if (isExempt("damage to the last current copy", now - at < pendingMs && isOnlyCopy))
        fleet.checker.abandon("the damaged copy was already becoming the only current one");
      const [first, second] = fleet.intactHolders(replica).map((one) => fleet.copyOn(one, replica)?.image);
      if (first === undefined || second === undefined || record?.difference !== undefined) continue;
      if (fleet.checker.acknowledgedAt(replica) < at || !Bun.deepEquals(first.blocks, second.blocks))
        continue;
      const silentAt = fleet.checker.silentAt.get(node) ?? 0;
      if (fleet.checker.restored.has(replica) && now < silentAt + catchUpMs) continue;
      fleet.checker.restored.delete(replica);
      fleet.world.trace(`db/${replica} has two intact copies again`);
      for (const image of [first, second]) fleet.checker.damaged.delete(image);
      this.unrepaired.delete(replica);
    }
    // A snapshot has no plain volumes.
    if (fleet.state !== undefined && fleet.state.spec.template.copies === undefined) this.#machines.clear();
    if (now - this.#snapshotAt >= snapshotEveryMs) this.#takeSnapshots(now);
  }

  /** Snapshots the copies that are being written on two healthy nodes, and so exchange their revisions. */
  #takeSnapshots(now: number): void {
    const fleet = this.#fleet;
    const since = this.#snapshotAt;
    this.#snapshotAt = now;
    if (fleet.checker.disruptedUntil > since || fleet.world.nodes.some(({ disks }) => disks.isSick)) return;
    let written = 0;
    for (const replica of fleet.state?.copies.keys() ?? []) {
      const copies = fleet.intactHolders(replica).flatMap((node) => fleet.copyOn(node, replica) ?? []);
      if (copies.length < 2 || fleet.checker.acknowledgedAt(replica) < since) continue;
      written += 1;
      for (const copy of copies) {
        const earlier = this.#snapshots.get(copy.image) ?? [];
        this.#snapshots.set(copy.image, [...earlier, { ...copy, image: copy.image.snapshot() }]);
      }
    }
    if (written > 0 && written === fleet.state?.spec.replicas && this.unrepaired.size === 0)
      this.#machines.take();
  }

  #isDispensable(node: SimulatedNode, { metadata: { replica }, setAsideMs }: MemoryCopy): boolean {
    return setAsideMs === undefined && this.#hasOtherCopy(node, replica);
  }

  #hasOtherCopy(node: SimulatedNode, replica: number): boolean {
    const isLast =
      this.unrepaired.has(replica) || this.#fleet.intactHolders(replica).every((other) => other === node);
    return !isExempt("no damage to the last current copy", isLast);
  }
}
