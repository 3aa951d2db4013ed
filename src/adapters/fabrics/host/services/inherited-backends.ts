/**
 * The backends that a previous agent run left in the kernel. They stay in use until their deployment's endpoints
 * arrive, which can take long in a partition, so those on dead nodes are removed meanwhile.
 */
import { contains, parseIpv4Range } from "../../../../model/network/ipv4-range.ts";
import type { ElementChange } from "./managed-elements.ts";
import { markOf, parseMark, type ElementsOf } from "./service-elements.ts";
import { aliasSets, fabricSets } from "./service-tables.ts";

/** The backend slots of one address of a service, or of one mapped port of an alias. All values are hexadecimal. */
export interface InheritedSlots {
  /** The IPv4 address of the service or alias. */
  readonly owner: string;
  readonly countSet: string;
  readonly key: string;
  /** Each backend's IPv4 address, and its value in each set. */
  readonly backends: readonly {
    readonly ipv4: string;
    readonly values: readonly (readonly [string, string])[];
  }[];
}

/** Reads all slots. `addresses` has the IPv4 and IPv6 address of each service, whose slots are in the same order. */
export function inheritedSlots(
  of: ElementsOf,
  addresses: readonly (readonly [string, string])[],
): readonly InheritedSlots[] {
  const read = (countSet: string, key: string, sets: readonly string[], ipv4Set: string, ipv4Key = key) => ({
    owner: ipv4Key.slice(0, 8),
    countSet,
    key,
    backends: Array.from({ length: parseMark(of(countSet).get(key) ?? markOf(0)) }, (_, slot) => ({
      ipv4: of(ipv4Set).get(ipv4Key + markOf(slot)) ?? "",
      values: sets.map((set) => [set, of(set).get(key + markOf(slot)) ?? ""] as const),
    })),
  });
  const { count, slot } = fabricSets;
  const mapped = [aliasSets.slot, aliasSets.target];
  return [
    ...of(count[0])
      .keys()
      .map((key) => read(count[0], key, [slot[0]], slot[0])),
    ...addresses.map(([four, six]) => read(count[1], six, [slot[1]], slot[0], four)),
    ...of(aliasSets.count)
      .keys()
      .map((key) => read(aliasSets.count, key, mapped, aliasSets.slot)),
  ].filter(({ backends }) => backends.length > 0);
}

/** Returns the changes that leave exactly the backends outside `blocks`. Unused slots stay, as in `replicaChanges`. */
export function withoutBlocks(
  { countSet, key, backends }: InheritedSlots,
  blocks: readonly string[],
): readonly ElementChange[] {
  const ranges = blocks.flatMap((block) => parseIpv4Range(block) ?? []);
  const kept = backends.filter(
    ({ ipv4 }) => !ranges.some((range) => contains(range, { base: Number.parseInt(ipv4, 16), size: 1 })),
  );
  return [
    ...kept.flatMap(({ values }, slot) =>
      values.map(([set, value]) => ({ set, key: key + markOf(slot), value })),
    ),
    { set: countSet, key, value: kept.length === 0 ? undefined : markOf(kept.length) },
  ];
}
