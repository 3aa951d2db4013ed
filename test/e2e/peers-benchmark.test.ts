/** Runs small parts of bench/peers.ts with the real orchestrators. */
import { afterAll, describe, expect, test } from "bun:test";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Sample } from "../../bench/peers/report.ts";
import { labExists } from "../../src/lab/leftovers.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { buildIfOld } from "./binary.ts";

const directory = join(tmpdir(), `muster-peers-test-${process.pid}`);

function startBenchmark(subject: string, scenario: string) {
  const file = join(directory, `${subject}-${scenario}.jsonl`);
  const flags = ["--subjects", subject, "--scenarios", scenario, "--services", "3", "--samples", file];
  flags.push("--rounds", "1");
  const child = Bun.spawn([process.execPath, join(import.meta.dir, "../../bench/peers.ts"), ...flags]);
  return { child, file, lab: `peers${child.pid}x1` };
}

describe.if(isLong && canRun("the comparison", ["dockerd", "nomad", "kubelet", "socat"]))(
  "the comparison",
  () => {
    afterAll(() => rmSync(directory, { recursive: true, force: true }));

    test.each([
      ["muster", "busy-failover", 1],
      ["swarm", "start", 5],
      ["nomad", "start", 5],
      ["kubernetes", "start", 5],
    ])("measures %s in the scenario %s, and removes the cluster", async (subject, scenario, count) => {
      await buildIfOld();
      const { child, file, lab } = startBenchmark(subject, scenario);
      expect(await child.exited).toBe(0);
      expect(await child.stdout.text()).toContain(`| ${subject} |`);
      const samples = readFileSync(file, "utf8")
        .trim()
        .split("\n")
        .map((line): Sample => JSON.parse(line));
      expect(samples.filter(({ value }) => value !== null && value > 0)).toHaveLength(count);
      expect(labExists(lab)).toBe(false);
    });

    test("removes the cluster and prints the samples so far after Ctrl-C", async () => {
      await buildIfOld();
      const { child, file, lab } = startBenchmark("muster", "start,busy");
      try {
        await waitFor("a sample is saved", async () => existsSync(file) || notYet("the file is missing"));
        expect(labExists(lab)).toBe(true);
      } finally {
        child.kill("SIGINT");
      }
      expect(await child.exited).toBe(130);
      expect(await child.stdout.text()).toContain("| replica start | muster |");
      expect(labExists(lab)).toBe(false);
    });
  },
);
