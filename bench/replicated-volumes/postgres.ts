/** Runs PostgreSQL and pgbench in a lab, and formats the results. */
import { registryHost, type Fleet } from "../../test/e2e/fleet.ts";
import { waitFor } from "../../test/wait-for.ts";
import { median } from "../node/measure.ts";

export const storageMiB = 1024;
export const replicatedFlags = ["--volume=data:/data", "--copies=2", `--storage=${storageMiB}Mi`];

/** Keeps the writeback of one step out of the next. */
const checkpoint = "postgresql-sql -c CHECKPOINT";

export function exec(fleet: Fleet, name: string, script: string): Promise<string> {
  return fleet.text("n1", "exec", name, "--", "sh", "-ec", script);
}

export function formatSeries(series: readonly number[]): string {
  return `${Math.round(median(series))} (${series.map(Math.round).join(", ")})`;
}

export function verdict(isMet: boolean): string {
  if (!isMet) process.exitCode = 1;
  return isMet ? "met" : "MISSED";
}

export async function startPostgres(fleet: Fleet, name: string, ...flags: readonly string[]): Promise<void> {
  const server = [`${registryHost}/databases:1`, "--", "postgresql-serve", "-c", "max_wal_size=512MB"];
  await fleet.text("n1", "run", "--name", name, "--wait", ...flags, ...server);
  await waitFor(`${name} accepts queries`, () =>
    exec(fleet, name, "postgresql-sql -c 'SELECT 1'").catch(() => false),
  );
}

export async function createTables(fleet: Fleet, name: string): Promise<void> {
  await exec(fleet, name, `pgbench --initialize --scale 8 --quiet; ${checkpoint}`);
}

/** Returns the transactions per second. */
export async function runPgbench(
  fleet: Fleet,
  name: string,
  clients: number,
  seconds: number,
): Promise<number> {
  const output = await exec(fleet, name, `pgbench -n -c ${clients} -T ${seconds}; ${checkpoint}`);
  return Number(/^tps = ([\d.]+)/m.exec(output)?.[1]);
}
