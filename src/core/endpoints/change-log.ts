/**
 * The leader's change log of one deployment's endpoints. Holds the latest endpoint list (the listing) and the
 * Raft log index at which each slot changed, so that only deltas are sent.
 */
import type { ReplicaEndpoint } from "../../model/network/endpoints.ts";
import { fullUpdateOf, type Listing, type ListingUpdate } from "./protocol.ts";

interface Slot {
  /** The slot's endpoint, or undefined if it was removed at `changedAt`. */
  readonly replica: ReplicaEndpoint | undefined;
  readonly changedAt: number;
}

export class EndpointChangeLog {
  #listing: Listing;
  /** Log index of the first listing. Earlier changes are unknown. */
  readonly #base: number;
  /** Log index of the latest listing passed to `update`. */
  #seen: number;
  readonly #slots = new Map<number, Slot>();

  constructor(listing: Listing) {
    this.#listing = listing;
    this.#base = this.#seen = listing.endpoints.index;
    for (const replica of listing.endpoints.replicas)
      this.#slots.set(replica.replica, { replica, changedAt: this.#base });
  }

  /**
   * Log index of the last change to the endpoints. Later log entries that leave the endpoints unchanged do
   * not raise it.
   */
  get index(): number {
    return this.#listing.endpoints.index;
  }

  /** Returns true if this node has seen the cohort's state up to `index`. */
  hasSeen(index: number): boolean {
    return index <= this.#seen;
  }

  get listing(): Listing {
    return this.#listing;
  }

  /** Records a listing. Returns false if nothing changed. */
  update(next: Listing): boolean {
    const { index, replicas } = next.endpoints;
    this.#seen = index;
    let hasChanged = metadataOf(next) !== metadataOf(this.#listing);
    const changed = (slot: number, replica: ReplicaEndpoint | undefined): void => {
      this.#slots.set(slot, { replica, changedAt: index });
      hasChanged = true;
    };
    // Both lists are sorted by slot.
    const before = this.#listing.endpoints.replicas;
    let at = 0;
    for (const replica of replicas) {
      let old = before[at];
      for (; old !== undefined && old.replica < replica.replica; old = before[++at])
        changed(old.replica, undefined);
      if (old?.replica === replica.replica) at += 1;
      else old = undefined;
      if (!isSame(old, replica)) changed(replica.replica, replica);
    }
    for (const { replica: slot } of before.slice(at)) changed(slot, undefined);
    if (hasChanged) this.#listing = next;
    return hasChanged;
  }

  /**
   * Returns the delta for a subscriber that has the listing at `index`, or the full listing if that index is
   * too old.
   */
  since(index: number): ListingUpdate {
    if (index < this.#base) return fullUpdateOf(this.#listing);
    const replicas: ReplicaEndpoint[] = [];
    const gone: number[] = [];
    for (const [slot, { replica, changedAt }] of this.#slots) {
      if (changedAt <= index) continue;
      if (replica === undefined) gone.push(slot);
      else replicas.push(replica);
    }
    return { ...fullUpdateOf(this.#listing), since: index, replicas, gone };
  }
}

/**
 * Serializes all fields except the replicas and the index. A new epoch counts as a change, because
 * subscribers that believe this cohort lost to another lineage must learn of the higher epoch.
 */
function metadataOf({
  endpoints: { replicas: _replicas, index: _index, ...about },
  isOver,
}: Listing): string {
  return JSON.stringify([about, isOver]);
}

function isSame(a: ReplicaEndpoint | undefined, b: ReplicaEndpoint): boolean {
  return (
    a?.node === b.node &&
    a.instance === b.instance &&
    a.network?.ipv4 === b.network?.ipv4 &&
    a.network?.families?.join() === b.network?.families?.join()
  );
}
