/** Each replication invariant is necessary, and the checker notices its absence. */
import { expect, test } from "bun:test";
import { isLong, seeds } from "../../test/rounds.ts";
import { mutants } from "./mutants.ts";
import { safeguards } from "./safeguards.ts";
import { replicationStorm } from "./storm.ts";

const script = new URL("./run-mutant.ts", import.meta.url).pathname;
const root = new URL("../../", import.meta.url).pathname;
const timeoutMs = 600_000;

if (!isLong) console.log("skipped: the replication mutants run in ./check.sh long");

test.skipIf(!isLong).each(Object.entries(mutants))(
  "storms fail only with the mutant %s",
  async (name, { faults, lateCalls = 0 }) => {
    await using child = Bun.spawn([process.execPath, script, name], { stderr: "inherit" });
    const output = await child.stdout.text();
    expect(output).toMatch(/^seed \d+ R\d:/);
    const profile = { name, faults, lateCalls, actions: [] };
    for (const seed of [Number(output.split(" ")[1]), ...seeds(0, 5)])
      expect(await replicationStorm({ seed, nodes: 3, profile })).toMatchObject({ problems: [] });
  },
  timeoutMs,
);

test("the source still contains the text that each mutant replaces", async () => {
  const stale = [];
  for (const { file, original } of [...Object.values(mutants), ...safeguards])
    if (!(await Bun.file(`${root}src/${file}`).text()).includes(original)) stale.push({ file, original });
  expect(stale).toEqual([]);
});

for (const [index, { testFile, testName, original }] of safeguards.entries())
  test.skipIf(!isLong || (testFile.startsWith("./test/") && process.getuid?.() !== 0))(
    `the test "${testName}" fails without ${original}`,
    async () => {
      const flags = ["--preload", "./sim/replication/safeguards.ts", "--test-name-pattern", testName];
      const env = { ...process.env, LONG: "0", SAFEGUARD: String(index) };
      await using child = Bun.spawn([process.execPath, "test", ...flags, testFile], {
        cwd: root,
        env,
        stderr: "pipe",
      });
      const failed = (await child.stderr.text()).match(/^\(fail\).*/m)?.[0] ?? "no failed test";
      expect(failed).toContain(testName);
    },
    timeoutMs,
  );
