/** Snapshots of whole machines: the agent's database together with all copies. */
import type { MemoryCopy } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import type { SimulatedNode } from "../world/world.ts";
import type { ObservedFleet } from "./observed-fleet.ts";

interface Snapshot {
  readonly database: ReturnType<SimulatedNode["disk"]["image"]>;
  readonly copies: readonly MemoryCopy[];
  readonly wasDrained: boolean;
}

/** Muster cannot detect a revert to one of the latest snapshots. */
export const undetectableSnapshots = 2;
const keptSnapshots = 8;

export class MachineSnapshots {
  readonly #fleet: ObservedFleet;
  readonly #snapshots = new Map<SimulatedNode, readonly Snapshot[]>();

  constructor(fleet: ObservedFleet) {
    this.#fleet = fleet;
  }

  take(): void {
    const { world, drained } = this.#fleet;
    for (const node of world.nodes) {
      const copies = [...node.disks.copies.values()].map((copy) => ({
        ...copy,
        image: copy.image.snapshot(),
      }));
      const snapshot = { database: node.disk.image(), copies, wasDrained: drained.has(node.name) };
      this.#snapshots.set(node, [...(this.#snapshots.get(node) ?? []), snapshot].slice(-keptSnapshots));
    }
  }

  clear(): void {
    this.#snapshots.clear();
  }

  /** Cuts the machine's power, and restores it. Returns false if it has no snapshot that is old enough. */
  restore(node: SimulatedNode): boolean {
    const fleet = this.#fleet;
    const snapshots = this.#snapshots.get(node)?.slice(0, -undetectableSnapshots) ?? [];
    if (snapshots.length === 0) return false;
    const { database, copies, wasDrained } = fleet.pick(snapshots);
    this.#snapshots.delete(node);
    if (node.isPowered) fleet.world.powerOff(node);
    node.disk.restore(database);
    node.disks.copies.clear();
    for (const copy of copies) node.disks.copies.set(copy.id, copy);
    if (wasDrained) fleet.drained.add(node.name);
    return true;
  }
}
