/**
 * Measures the downtime of a database that is moved under constant writes, compared with a restart and a full
 * copy in the same run. Run as root: `bun bench/move.ts [--megabytes 1000] [--rounds 3]`.
 */
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { Fleet } from "../test/e2e/fleet.ts";
import { WrittenDatabase } from "../test/e2e/written-database.ts";

const { values } = parseArgs({
  options: { megabytes: { type: "string", default: "1000" }, rounds: { type: "string", default: "3" } },
});
const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`;

const fleet = await Fleet.up("bmove", 3, { productionTimers: true });
try {
  const database = await WrittenDatabase.up(fleet, { megabytes: Number(values.megabytes), pauseMs: 5 });
  const downtimeDuring = async (...args: readonly string[]): Promise<number> => {
    await database.untilWritten();
    const sinceMs = Date.now();
    await fleet.text("n3", ...args);
    await database.untilWritten();
    return database.longestOutageMs(sinceMs);
  };
  for (let round = 0; round < Number(values.rounds); round += 1) {
    const [from, to] = round % 2 === 0 ? ["n1", "n2"] : ["n2", "n1"];
    const log = (await fleet.status()).find(({ name }) => name === from)?.log ?? "";
    const restartMs = await downtimeDuring("restart", "db", "--wait");
    const logged = readFileSync(log, "utf8").length;
    const awayMs = await downtimeDuring("volume", "move", "db", "--to", to);
    const lines = readFileSync(log, "utf8").slice(logged);
    const passes = [...lines.matchAll(/volumes copied.*tookMs\W+(\d+)/g)].map(([, ms]) => Number(ms));
    const allowedMs = restartMs + (passes[0] ?? 0) / 3;
    const { integrity, missing } = await database.check("n3");
    console.log(
      `${from} to ${to}: downtime ${seconds(awayMs)}, allowed ${seconds(allowedMs)}; stop and start ${seconds(restartMs)};`,
      `passes ${passes.map(seconds).join(", ")}; integrity ${integrity}, ${missing.length} rows missing`,
    );
    const isRight = integrity === "ok" && missing.length === 0 && database.machines.join() === to;
    if (!isRight || awayMs > allowedMs) process.exitCode = 1;
  }
} finally {
  await fleet.down();
}
