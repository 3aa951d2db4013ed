/** Reads the index of one namespace, or those of all namespaces. */
import type { IndexEntry } from "../../../core/directory/kinds/deployment-index.ts";
import { withoutFreed } from "../../../core/directory/kinds/namespaces.ts";
import type { Entries, RecordKind } from "../../../core/directory/kinds/table.ts";
import type { RecordRef } from "../../../core/directory/record.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { idsIn, namespacesRef, type indexRefOf } from "./cohort-records.ts";
import { inBatches } from "./forwarder.ts";
import type { Found, IndexCheck } from "./read-result.ts";

/** With a partial view, the maximum length of a list that spans all namespaces. */
const listedMax = 25_000;

const listTooLong: Problem = {
  code: "invalid-request",
  message: `a list of all namespaces may have at most ${listedMax} entries in a fleet with partial views`,
  next: "list one namespace at a time, with -n",
};

export async function readIndexes(
  directory: { get<K extends RecordKind>(ref: RecordRef<K>): Promise<Found<Entries[K]>> },
  discovery: Discovery,
  namespace: string | undefined,
  refOf: typeof indexRefOf,
  check?: IndexCheck,
): Promise<readonly IndexEntry[]> {
  const read = async <K extends RecordKind>(ref: RecordRef<K>): Promise<readonly Entries[K][]> => {
    const found = await directory.get(ref);
    check?.(ref.key, found);
    return found.entries;
  };
  const namespaces =
    namespace === undefined ? withoutFreed(await read(namespacesRef)) : [{ name: namespace }];
  let count = 0;
  const indexes = await inBatches(discovery, namespaces, async ({ name }) => {
    const entries = await read(refOf(name));
    count += idsIn(entries).length;
    if (!discovery.isPartial || count <= listedMax) return entries;
    throw new ProblemError(listTooLong);
  });
  return indexes.flat();
}
