/**
 * Numbers by which this node knows its peers in marks. Connections carry them for as long as they last, so an agent that
 * starts learns them from the kernel, and one that is free again rests until all others were used.
 */
import type { NodeId } from "../../../../model/ids.ts";
import type { KernelEntry } from "./kernel-entry.ts";
import { addressOf, numberOfTable, peersMax } from "./tunnel-entries.ts";

export class PeerNumbers {
  readonly #numbers = new Map<NodeId, number>();
  /** Numbers that an earlier agent gave, by the address of the fabric that they lead to. */
  readonly #earlier = new Map<string, number>();
  #last = 0;

  learn(entries: Iterable<KernelEntry>): void {
    for (const entry of entries) {
      if (entry.kind !== "route" || entry.via === undefined) continue;
      const number = numberOfTable(entry.table);
      if (number === undefined) continue;
      this.#earlier.set(entry.via, number);
      this.#last = Math.max(this.#last, number);
    }
  }

  all(): ReadonlyMap<NodeId, number> {
    return this.#numbers;
  }

  /** The number of a peer, the same each time; undefined when there are more peers than numbers. */
  take(fleetPrefix: string, node: NodeId): number | undefined {
    const known = this.#numbers.get(node) ?? this.#earlier.get(addressOf(fleetPrefix, node, "fabric"));
    const number = known ?? this.#free();
    if (number !== undefined) this.#numbers.set(node, number);
    return number;
  }

  /** Leaves the others to whoever comes. */
  keepOnly(nodes: ReadonlyMap<NodeId, unknown>): void {
    this.#earlier.clear();
    for (const node of [...this.#numbers.keys()]) if (!nodes.has(node)) this.#numbers.delete(node);
  }

  #free(): number | undefined {
    const taken = new Set([...this.#numbers.values(), ...this.#earlier.values()]);
    for (let step = 1; step <= peersMax; step += 1) {
      const number = ((this.#last + step - 1) % peersMax) + 1;
      if (taken.has(number)) continue;
      this.#last = number;
      return number;
    }
    return undefined;
  }
}
