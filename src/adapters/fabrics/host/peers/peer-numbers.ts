/**
 * Allocation of peer numbers: the numeric IDs that identify peers in this node's conntrack marks. A
 * connection keeps its mark for its lifetime, so peer numbers must be stable. A restarted agent recovers them
 * from the kernel's routing tables. A freed number is reused as late as possible, and until then a returning
 * peer gets it back, because a peer that was declared dead by mistake still has its connections.
 */
import type { NodeId } from "../../../../model/ids.ts";
import type { KernelEntry } from "../tunnel/kernel-entry.ts";
import { addressOf, numberOfTable, peersMax } from "../tunnel/tunnel-entries.ts";

export class PeerNumbers {
  readonly #numbers = new Map<NodeId, number>();
  /** Numbers assigned by the previous agent run, by the peer's fabric address. */
  readonly #earlier = new Map<string, number>();
  /** The numbers of removed peers that no other peer has taken yet. */
  readonly #freed = new Map<NodeId, number>();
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

  /** Returns a peer's stable number, or undefined if the numbers are exhausted. */
  take(fleetPrefix: string, node: NodeId): number | undefined {
    const known = this.#numbers.get(node) ?? this.#earlier.get(addressOf(fleetPrefix, node, "fabric"));
    const number = known ?? this.#freed.get(node) ?? this.#free();
    this.#freed.delete(node);
    if (number !== undefined) this.#numbers.set(node, number);
    return number;
  }

  /** Frees the numbers of all peers that are not in `nodes`. */
  keepOnly(nodes: ReadonlyMap<NodeId, unknown>): void {
    this.#earlier.clear();
    for (const [node, number] of this.#numbers) {
      if (nodes.has(node)) continue;
      this.#numbers.delete(node);
      this.#freed.set(node, number);
    }
  }

  #free(): number | undefined {
    const taken = new Set([...this.#numbers.values(), ...this.#earlier.values()]);
    for (let step = 1; step <= peersMax; step += 1) {
      const number = ((this.#last + step - 1) % peersMax) + 1;
      if (taken.has(number)) continue;
      this.#last = number;
      for (const [node, freed] of this.#freed) if (freed === number) this.#freed.delete(node);
      return number;
    }
    return undefined;
  }
}
