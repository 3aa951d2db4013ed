/**
 * Brings a node's database to the current format, so that the rest of the agent reads only today's shapes.
 *
 * Releases up to 0.5.0 record no format number. Their databases count as format 0, and get every migration.
 * Format 6 is what 0.5.0 writes, so a machine can return to that release. 0.5.0 does not read the number: the
 * first format that it must not open also needs a new `schemaVersion` in adapters/stores/sqlite-tables.ts.
 */
import { currentFormat, formatIn, formatWrite, type Store, type StoreWrite } from "../ports/store.ts";
import { rewriteDirectoryRows } from "./directory-rows.ts";
import { shortenErrors } from "./long-errors.ts";
import type { Migration, Rows } from "./migration.ts";
import { rewriteNamespacePairs } from "./namespace-pairs.ts";
import { markUnrecordedVolumes } from "./unrecorded-volumes.ts";

/** Oldest first. A migration gets the rows that the previous migration of its table has returned. */
const migrations: readonly Migration[] = [
  { format: 6, table: "directory", rewrite: rewriteDirectoryRows },
  { format: 6, table: "node", rewrite: rewriteNamespacePairs },
  { format: 6, table: "node", rewrite: markUnrecordedVolumes },
  { format: 6, table: "promises", rewrite: shortenErrors },
];

/**
 * Runs the migrations that the database lacks. One commit has all their writes and the new number, so a power
 * cut leaves either the old format or the current one.
 */
export async function migrate(store: Pick<Store, "get" | "scan" | "commit">): Promise<void> {
  const found = formatIn(await store.get("format", ""));
  if (found >= currentFormat) return;
  const due = (await isNew(store)) ? [] : migrations.filter(({ format }) => format > found);
  const writes: StoreWrite[] = [];
  for (const [table, steps] of Map.groupBy(due, (one) => one.table)) {
    const before: Rows = new Map((await store.scan(table)).map(({ key, value }) => [key, value]));
    const after = steps.reduce((rows, { rewrite }) => rewrite(rows), before);
    for (const key of before.keys()) if (!after.has(key)) writes.push({ kind: "delete", table, key });
    for (const [key, value] of after)
      if (!Bun.deepEquals(value, before.get(key))) writes.push({ kind: "put", table, key, value });
  }
  await store.commit([...writes, formatWrite(currentFormat)]);
}

/** The database of a node that has been in a fleet has rows in at least one of these tables. */
async function isNew(store: Pick<Store, "scan">): Promise<boolean> {
  for (const table of ["node", "members", "promises", "directory"] as const)
    if ((await store.scan(table)).length > 0) return false;
  return true;
}
