/** Conversion of aliases to nftables set elements, in the hexadecimal notation of service-elements.ts. */
import type { NodeId } from "../../../../model/ids.ts";
import type { OverlayAlias, OverlayReplica } from "../../../../ports/overlay.ts";
import { ipv4Bytes } from "../../../../linux/network/addresses.ts";
import { portBytes, portKey } from "../nft-table.ts";
import type { ElementChange } from "./managed-elements.ts";
import { markOf, parseMark, type ElementsOf } from "./service-elements.ts";
import { aliasSets, fabricSets } from "./service-tables.ts";
import { arrangeSlots, replicasFor } from "./slots.ts";

/** An alias in the kernel's terms. */
export interface AliasElements {
  readonly address: string;
  /**
   * The backends for each key. A mapped port's key is the address, protocol and port, and its backends end in
   * their target port. The key for all other ports is the address alone.
   */
  readonly backends: ReadonlyMap<string, readonly string[]>;
  /** The addresses of all replicas, and of those on this node. */
  readonly replicas: ReadonlySet<string>;
  readonly own: ReadonlySet<string>;
  readonly isWaiting: boolean;
}

const addressDigits = 8;

function hexOf({ ipv4 }: Pick<OverlayReplica, "ipv4">): string {
  return ipv4Bytes(ipv4).toString("hex");
}

export function aliasElements(alias: OverlayAlias, ipv4: string, node: NodeId): AliasElements {
  const address = hexOf({ ipv4 });
  const backends = new Map([[address, replicasFor(node, alias.replicas).map(hexOf)]]);
  for (const port of alias.ports)
    backends.set(
      address + portKey(port.protocol, port.port),
      replicasFor(node, port.backends).map((one) => hexOf(one) + portBytes(one.target)),
    );
  const all = [...alias.replicas, ...alias.ports.flatMap((port) => port.backends)];
  // While every mapped port has a backend, clients of other ports have nothing to wait for.
  const lacksBackends = all.length === 0 || alias.ports.some((port) => port.backends.length === 0);
  return {
    address,
    backends,
    replicas: new Set(all.map(hexOf)),
    own: new Set(all.filter((one) => one.node === node).map(hexOf)),
    isWaiting: alias.clientsWait === true && lacksBackends,
  };
}

/**
 * Returns the changes from the current elements to the alias, in batches that are small enough to be atomic.
 * Clients start to wait before the last backend goes, and stop waiting after the first has come.
 */
export function aliasChanges(
  of: ElementsOf,
  alias: AliasElements,
  before: AliasElements | undefined,
): readonly (readonly ElementChange[])[] {
  const keys = new Set([...alias.backends.keys(), ...(before?.backends.keys() ?? [])]);
  const batches = [
    [...alias.own].map((own) => ({ set: fabricSets.self[0], key: own + own, value: "" })),
    ...[...keys].map((key) => slotChanges(of, key, alias.backends.get(key) ?? [])),
  ];
  const waiting = { set: fabricSets.waiting[0], key: alias.address };
  return alias.isWaiting
    ? [[{ ...waiting, value: "" }], ...batches]
    : [...batches, [{ ...waiting, value: undefined }]];
}

/** Unused slots stay until the next change, as in `replicaChanges`, unless no backend is left. */
function slotChanges(of: ElementsOf, key: string, backends: readonly string[]): readonly ElementChange[] {
  const isMapped = key.length > addressDigits;
  const sets = isMapped ? aliasSets : { count: fabricSets.count[0], slot: fabricSets.slot[0] };
  const keyOf = (slot: number): string => key + markOf(slot);
  const put = (backend: string | undefined, slot: number): readonly ElementChange[] => [
    { set: sets.slot, key: keyOf(slot), value: backend?.slice(0, addressDigits) },
    // A value of one part has no padding.
    ...(isMapped
      ? [{ set: aliasSets.target, key: keyOf(slot), value: backend?.slice(addressDigits, -4) }]
      : []),
  ];
  const before = Array.from(
    { length: parseMark(of(sets.count).get(key) ?? markOf(0)) },
    (_, slot) => of(sets.slot).get(keyOf(slot)) ?? "",
  );
  const slots = arrangeSlots(before, backends, (backend) => backend.slice(0, addressDigits));
  const changes = slots.flatMap(put);
  const kept = slots.length === 0 ? 0 : Math.max(slots.length, before.length);
  for (let slot = kept; of(sets.slot).has(keyOf(slot)); slot += 1) changes.push(...put(undefined, slot));
  return [...changes, { set: sets.count, key, value: slots.length === 0 ? undefined : markOf(slots.length) }];
}

/** Returns deletions for the elements of mapped ports that are not in use. `slots` has each key's slot count. */
export function strayAliasElements(
  of: ElementsOf,
  slots: ReadonlyMap<string, number>,
): readonly ElementChange[] {
  const isUsed = (set: string, key: string): boolean =>
    set === aliasSets.count
      ? (slots.get(key) ?? 0) > 0
      : parseMark(key.slice(-8)) < (slots.get(key.slice(0, -8)) ?? 0);
  return Object.values(aliasSets).flatMap((set) =>
    [...of(set).keys()].filter((key) => !isUsed(set, key)).map((key) => ({ set, key, value: undefined })),
  );
}

/** Returns whether the alias could send a new UDP flow on `port` to this replica and target port. */
export function routesUdp(
  { address, backends }: AliasElements,
  port: number,
  replica: string,
  target: number,
): boolean {
  const mapped = backends.get(address + portKey("udp", port));
  return (
    mapped?.includes(replica + portBytes(target)) ??
    (port === target && backends.get(address)?.includes(replica) === true)
  );
}
