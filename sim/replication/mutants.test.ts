/** Each replication invariant is necessary, and the checker notices its absence. */
import { expect, test } from "bun:test";
import { isLong, seeds } from "../../test/rounds.ts";
import { mutants } from "./mutants.ts";
import { replicationStorm } from "./storm.ts";

const script = Bun.fileURLToPath(new URL("./run-mutant.ts", import.meta.url));
const timeoutMs = 600_000;

if (!isLong) console.log("skipped: the replication mutants run in ./check.sh long");

test.skipIf(!isLong).each(Object.entries(mutants))(
  "storms fail only with the mutant %s",
  async (name, { faults, lateCalls = 0, isFast = false }) => {
    await using child = Bun.spawn([process.execPath, script, name], { stderr: "inherit" });
    const output = await child.stdout.text();
    expect(output).toMatch(/^seed \d+ R\d+:/);
    const profile = { name, faults, lateCalls, isFast, actions: [] };
    for (const seed of [Number(output.split(" ")[1]), ...seeds(0, 5)])
      expect(await replicationStorm({ seed, nodes: 3, profile })).toMatchObject({ problems: [] });
  },
  timeoutMs,
);
