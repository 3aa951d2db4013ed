/**
 * Generators of random records of every kind. The generators use few distinct values, so that ties are
 * common. The compiler requires a generator for each kind.
 */
import * as fc from "fast-check";
import { roles } from "../../../model/permissions/caller.ts";
import { groupIdOf } from "../../../model/ids.ts";
import { compareText } from "../kinds/kind.ts";
import { kinds, type Entries, type RecordKind } from "../kinds/table.ts";
import { recordOf, type DirectoryRecord, type RecordRef } from "../record.ts";

const id = fc.constantFrom("a".repeat(32), `${"a".repeat(31)}b`, "c".repeat(32));
const small = fc.integer({ min: 0, max: 3 });
const name = fc.constantFrom("web", "db", "mail");
const plain = { noNullPrototype: true };

const anyEntry: { readonly [K in RecordKind]: (key: string) => fc.Arbitrary<Entries[K]> } = {
  charter: (key) =>
    fc
      .record({
        epoch: small,
        version: small,
        founder: id,
        voters: fc.array(id, { maxLength: 2 }),
        deleted: fc.boolean(),
      })
      .map((facts) => ({
        ...{ deployment: key, namespace: "shop", name: "web" },
        group: groupIdOf(key, facts.epoch, facts.founder.slice(-8)),
        ...facts,
      })),
  index: () =>
    fc.record(
      {
        name,
        id,
        epoch: small,
        version: small,
        lineage: fc.constantFrom("a", "b"),
        isPresent: fc.boolean(),
        names: fc.array(name, { minLength: 1, maxLength: 2 }),
      },
      { ...plain, requiredKeys: ["name", "id", "epoch", "version", "lineage", "isPresent"] },
    ),
  "address-block": () => fc.record({ node: id, epoch: small, sinceMs: small, untilMs: small }, plain),
  namespaces: () => fc.record({ name, isOpen: fc.boolean(), reopenings: small }, plain),
  "data-places": () =>
    fc.record(
      { node: id, replica: fc.constantFrom(0, 2, 10), atMs: small, isGone: fc.boolean() },
      { ...plain, requiredKeys: ["node", "atMs", "isGone"] },
    ),
  "volume-home": () =>
    fc.record(
      {
        ...{ volume: fc.constant("shop/data"), node: id, epoch: fc.constantFrom(1, 2, 10) },
        ...{ reach: fc.constantFrom(1, 6, 15), isMade: fc.boolean(), isGivenUp: fc.boolean() },
      },
      plain,
    ),
  access: () => fc.record({ name, changes: fc.subarray(["a", "b", "c"]).chain(anyChanges) }, plain),
  "loaded-images": () =>
    fc.record(
      {
        ...{
          slot: id,
          version: small,
          reference: name,
          sizeBytes: small,
          loadedAtMs: small,
          revision: small,
        },
        digest: id.map((hex) => `sha256:${hex}${hex}`),
        architecture: fc.constantFrom("amd64", "arm64"),
        isRemoved: fc.boolean(),
        holders: fc.array(id, { maxLength: 2 }),
      },
      plain,
    ),
  "storage-quotas": () =>
    fc.record({ name, atMs: small, bytes: small }, { ...plain, requiredKeys: ["name", "atMs"] }),
  quotas: () => {
    const quota = fc.record(
      {
        cpuMillis: small,
        memoryBytes: small,
        replicas: small,
        wildcards: fc.subarray(["*.a", "*.b"], { minLength: 1 }),
      },
      { ...plain, requiredKeys: [] },
    );
    return fc.record({ name, atMs: small, quota }, plain);
  },
};

function anyChanges(writers: readonly string[]): fc.Arbitrary<Entries["access"]["changes"]> {
  const given = fc.record(
    {
      ...{
        role: fc.constantFrom(...roles),
        namespaces: fc.subarray(["blog", "pr-*", "pr-1", "pr-1*", "shop"], { minLength: 1 }),
      },
      ...{ sinceMs: small, by: name },
      token: fc.record(
        { sha256: fc.constantFrom("a".repeat(64), "b".repeat(64)), expiresMs: small },
        { ...plain, requiredKeys: ["sha256"] },
      ),
    },
    { ...plain, requiredKeys: ["role", "sinceMs", "by"] },
  );
  const says = fc.oneof(given, fc.constantFrom("taken-back", "replaced"));
  return fc.tuple(
    ...writers.map((one) => fc.record({ writer: fc.constant(one), count: small, says }, plain)),
  );
}

export function anyRecord<K extends RecordKind>(ref: RecordRef<K>): fc.Arbitrary<DirectoryRecord<K>> {
  const nameOf = kinds[ref.kind].name;
  return fc.array(anyEntry[ref.kind](ref.key), { minLength: 1, maxLength: 5 }).map((entries) => {
    const byName = new Map(entries.map((entry) => [nameOf(entry), entry]));
    return recordOf(
      ref,
      [...byName.values()].sort((a, b) => compareText(nameOf(a), nameOf(b))),
    );
  });
}
