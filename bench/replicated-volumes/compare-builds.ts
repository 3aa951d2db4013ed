/** Compares pgbench on `copies: 2` with another build in a second lab, and with `syncEvery: off`. */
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

const names = ["other-build", "this-build", "sync-off"] as const;
type Name = (typeof names)[number];

export async function compareBuilds(binary: string, rounds: number, seconds: number): Promise<void> {
  await using labs = new AsyncDisposableStack();
  const up = async (subject: string, programs: Readonly<Record<string, string>>): Promise<Fleet> => {
    const fleet = await Fleet.up(subject, 3, { programs });
    labs.defer(() => fleet.down());
    await DatabaseWriters.prepare(fleet, ["postgresql"]);
    return fleet;
  };
  const other = await up("bold", { n1: binary, n2: binary, n3: binary });
  const own = await up("bnew", {});
  const fleets = { "other-build": other, "this-build": own, "sync-off": own };
  for (const name of names) {
    const fleet = fleets[name];
    console.log(`${name}: ${(await fleet.nodes("n1")).map(({ version }) => version).join(", ")}`);
    await startPostgres(
      fleet,
      name,
      ...replicatedFlags,
      ...(name === "sync-off" ? ["--sync-every=off"] : []),
    );
    await createTables(fleet, name);
  }
  for (const clients of [8, 1]) {
    const rates: Record<Name, number[]> = { "other-build": [], "this-build": [], "sync-off": [] };
    for (let round = 0; round < rounds; round++)
      for (const name of round % 2 === 0 ? names : names.toReversed()) {
        await untilCurrent(fleets[name], name);
        rates[name].push(await runPgbench(fleets[name], name, clients, seconds));
      }
    console.log(`pgbench --client=${clients}, transactions per second`);
    printRates(rates);
  }
}

/** Compares the runs within each round, so that a slow change of the machine's load cancels out. */
function printRates(rates: Readonly<Record<Name, readonly number[]>>): void {
  for (const name of names) console.log(`  ${name}: ${formatSeries(rates[name])}`);
  for (const name of ["other-build", "sync-off"] as const) {
    const ratio = median(rates["this-build"].map((rate, round) => rate / (rates[name][round] ?? Number.NaN)));
    console.log(`  this-build is ${ratio.toFixed(2)} of ${name}; at least 0.9: ${verdict(ratio >= 0.9)}`);
  }
}
