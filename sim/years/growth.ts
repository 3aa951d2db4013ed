/** Checks that the nodes' tables level off. */
import { directoryDefaults } from "../../src/core/directory/protocol.ts";
import type { Fleet } from "./fleet.ts";

/** The rows that a table may have beyond the most that it had in the first half of a run. */
const slackRows = 30;

/** Returns the most rows that any machine has in each table. */
function rowsOf({ members }: Fleet): ReadonlyMap<string, number> {
  const most = new Map<string, number>();
  for (const { disk, machine, disks, volumes } of members) {
    const sizes: readonly (readonly [string, number])[] = [
      ...[...disk.records].map(([table, rows]) => [table, rows.size] as const),
      ["Raft logs", disk.logs.size],
      ["containers", machine.all().length],
      ["copies", disks.copies.size],
      ["old copies", volumes.old.size],
    ];
    for (const [table, size] of sizes) most.set(table, Math.max(size, most.get(table) ?? 0));
  }
  return most;
}

export class TableGrowth {
  readonly #fleet: Fleet;
  readonly #firstHalf = new Map<string, number>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  /** Records the sizes of the tables. Call it during the first half of a run. */
  sample(): void {
    for (const [table, rows] of rowsOf(this.#fleet))
      this.#firstHalf.set(table, Math.max(rows, this.#firstHalf.get(table) ?? 0));
  }

  /** Checks the tables at the end of a run. */
  check(): void {
    for (const [table, rows] of rowsOf(this.#fleet)) {
      const before = this.#firstHalf.get(table) ?? 0;
      this.#fleet.world.trace(`table ${table}: ${before} rows, then ${rows}`);
      // The directory keeps tombstones up to its limit.
      const isFilling = table === "directory" && !this.#fleet.evictsTombstones;
      if (rows > before + (isFilling ? directoryDefaults.tombstonesMax : slackRows))
        this.#fleet.fail(`Y8: the table ${table} has grown from ${before} to ${rows} rows`);
    }
  }
}
