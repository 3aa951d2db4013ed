/** Tests of `muster chaos` that kill an agent, or most of a deployment's machines at once. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isAlive, killProcess } from "../../src/lab/processes.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { isLong } from "../rounds.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

interface ChaosReport {
  readonly rounds: readonly {
    readonly killed: string;
    readonly machines: readonly string[];
    readonly wholeAfterMs: number;
    readonly recoverAfterMs?: number;
  }[];
}

const chaos = (fleet: Fleet, ...words: readonly string[]) =>
  run([binaryPath, "chaos", "web", "--lab", fleet.name, "--dir", join(fleet.directory, "lab"), ...words]);

describe.skipIf(missing.length > 0)("chaos in a fleet of three", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("chaos", 3);
    await fleet.text("n1", "run", fleet.image, "--name", "web", "-r", "3", "--wait");
  });
  afterAll(async () => fleet?.down());

  test("killing only an agent stops and moves nothing", async () => {
    const result = await chaos(fleet, "--kill", "agent");
    expect([result.code, result.errors]).toEqual([0, ""]);
    // A machine that responds late to the request for offers gets no replica, and another machine gets two.
    const count = fleet.containers("web").filter(({ machine }) => result.out.includes(machine)).length;
    const its = count === 1 ? "its container" : `its ${count} containers`;
    expect(result.out).toMatch(
      new RegExp(`^the agent of n\\d killed, down for \\d+ ms: nothing stopped, ${its} kept running\\n$`),
    );
    expect(await fleet.text("n1", "events", "web")).not.toMatch(/ {2}lost {2}/);
  });

  test("after losing most voters or all machines but one, the deployment recovers after the configured delay", async () => {
    // In a fleet of three, both faults power off two machines.
    const faults = isLong ? ["majority", "all-but-one"] : ["majority"];
    const result = await chaos(fleet, "--kill", ...faults, "--json");
    expect([result.code, result.errors]).toEqual([0, ""]);
    const { rounds }: ChaosReport = JSON.parse(result.out);
    expect(rounds.map(({ killed, machines }) => [killed, machines.length])).toEqual(
      faults.map((fault) => [fault, 2]),
    );
    for (const { killed, wholeAfterMs, recoverAfterMs } of rounds) {
      console.log(`    ${killed}: whole after ${wholeAfterMs} ms`);
      expect(recoverAfterMs).toBe(5_000);
      expect(wholeAfterMs).toBeGreaterThan(5_000);
    }
    await fleet.untilExactly("n1", "web", 3);
    // A machine that has just returned may still answer from the cohort that the recovery replaced.
    await waitFor("an event for each recovery", async () => {
      const events = await fleet.text("n1", "events", "web");
      return events.match(/ recovered .* after quorum loss/g)?.length === faults.length || notYet(events);
    });
  });
});

describe.skipIf(missing.length > 0)("chaos on one machine", () => {
  let fleet: Fleet;
  let directory = "";
  /** No agent starts while this file exists. */
  let hold = "";
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "muster-e2e-chaos-"));
    hold = join(directory, "hold");
    const program = join(directory, "muster");
    const script = `#!/bin/sh\nwhile [ -e ${hold} ]; do sleep 0.1; done\nexec ${binaryPath} "$@"\n`;
    writeFileSync(program, script, { mode: 0o755 });
    fleet = await Fleet.up("alone", 1, { programs: { n1: program } });
    await fleet.text("n1", "run", fleet.image, "--name", "web", "--wait");
  });
  afterAll(async () => {
    await fleet?.down();
    rmSync(directory, { recursive: true, force: true });
  });

  test("refuses to power it off, because no machine would remain", async () => {
    for (const kind of ["majority", "all-but-one"]) {
      const result = await chaos(fleet, "--kill", kind);
      expect([result.code, result.errors]).toEqual([1, expect.stringContaining("the lab has one machine")]);
    }
    expect((await fleet.status()).map(({ power }) => power)).toEqual(["on"]);
  });

  test("reports a container that exits while its agent is down, and restarts the agent", async () => {
    const agent = fleet.agentPids("n1");
    writeFileSync(hold, "");
    const round = chaos(fleet, "--kill", "agent");
    await waitFor("the agent is gone", () => !agent.some(isAlive));
    for (const pid of fleet.containers("web").flatMap(({ pids }) => pids)) killProcess(pid);
    rmSync(hold);
    const result = await round;
    expect([result.code, result.errors]).toEqual([1, expect.stringContaining("replica 0 stopped on n1")]);
    expect((await fleet.status())[0]?.agent).toBe("running");
  });
});
