/**
 * Selection of a service's backends on one node, and their assignment to the load balancer's numbered backend
 * slots. Backend slots are unrelated to a deployment's replica slots.
 */
import type { NodeId } from "../../../../model/ids.ts";
import type { OverlayReplica } from "../../../../ports/overlay.ts";
import { slotsMax } from "./service-tables.ts";

/**
 * Returns at most `slotsMax` replicas. If there are more, local replicas come first. The rest are chosen by a
 * hash that differs from node to node, so that the load spreads over all replicas.
 */
export function replicasFor<Replica extends OverlayReplica>(
  node: NodeId,
  replicas: readonly Replica[],
): readonly Replica[] {
  if (replicas.length <= slotsMax) return replicas;
  const rank = new Map(
    replicas.map((replica) => {
      const hash = Bun.hash.crc32(`${node} ${replica.ipv6}`);
      return [replica, replica.node === node ? hash - 2 ** 32 : hash];
    }),
  );
  return replicas.toSorted((a, b) => (rank.get(a) ?? 0) - (rank.get(b) ?? 0)).slice(0, slotsMax);
}

/**
 * Returns the new order of the backend slots. Replicas keep their slots, except that replicas from the end
 * fill gaps, so adding or removing one replica changes at most two slots. `before` holds the keys of the
 * previous order.
 */
export function arrangeSlots<T>(
  before: readonly string[],
  wanted: readonly T[],
  keyOf: (one: T) => string,
): readonly T[] {
  const left = new Map(wanted.map((one) => [keyOf(one), one]));
  const slots = Array.from({ length: left.size }, (_, slot) => {
    const key = before[slot];
    const holder = key === undefined ? undefined : left.get(key);
    if (key !== undefined) left.delete(key);
    return holder;
  });
  const others = left.values();
  return slots.flatMap((holder) => holder ?? others.next().value ?? []);
}
