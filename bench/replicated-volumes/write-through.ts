/** Compares pgbench on `writeThrough: true` with the default, and with a plain volume. */
import { DatabaseWriters } from "../../test/e2e/database-writers.ts";
import { Fleet } from "../../test/e2e/fleet.ts";
import { untilCurrent } from "../../test/e2e/replicated-lab.ts";
import { median } from "../node/measure.ts";
import {
  createTables,
  formatSeries,
  replicatedFlags,
  runPgbench,
  startPostgres,
  verdict,
} from "./postgres.ts";

const names = ["replicated", "write-through", "plain"] as const;
type Name = (typeof names)[number];

export async function compareWriteThrough(rounds: number, seconds: number): Promise<void> {
  const fleet = await Fleet.up("bwt", 3);
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => fleet.down());
  await DatabaseWriters.prepare(fleet, ["postgresql"]);
  await startPostgres(fleet, "replicated", ...replicatedFlags);
  await startPostgres(fleet, "write-through", ...replicatedFlags, "--write-through");
  await startPostgres(fleet, "plain", "--volume=data:/data");
  for (const name of names) await createTables(fleet, name);
  for (const { clients, gainMin } of [
    { clients: 8, gainMin: 1.15 },
    { clients: 1, gainMin: 1.35 },
  ]) {
    const rates: Record<Name, number[]> = { replicated: [], "write-through": [], plain: [] };
    for (let round = 0; round < rounds; round++)
      for (const name of round % 2 === 0 ? names : names.toReversed()) {
        if (name !== "plain") await untilCurrent(fleet, name);
        rates[name].push(await runPgbench(fleet, name, clients, seconds));
      }
    console.log(`pgbench --client=${clients}, transactions per second`);
    printRates(rates, gainMin);
  }
}

function printRates(rates: Readonly<Record<Name, readonly number[]>>, gainMin: number): void {
  for (const name of names) console.log(`  ${name}: ${formatSeries(rates[name])}`);
  const ratioTo = (name: Name): number =>
    median(rates["write-through"].map((rate, round) => rate / (rates[name][round] ?? Number.NaN)));
  const gain = ratioTo("replicated");
  console.log(`  write-through is ${ratioTo("plain").toFixed(2)} of plain`);
  console.log(
    `  write-through is ${gain.toFixed(2)} of replicated; at least ${gainMin}: ${verdict(gain >= gainMin)}`,
  );
}
