/** `muster chaos` with an agent killed, and with most machines of a deployment lost at once. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { killProcess } from "../../src/lab/processes.ts";
import { waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

interface ChaosAnswer {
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

  test("an agent alone: nothing stops, and nothing is moved", async () => {
    const said = await chaos(fleet, "--kill", "agent");
    expect([said.code, said.errors]).toEqual([0, ""]);
    expect(said.out).toMatch(
      /^the agent of n\d killed, away for \d+ ms: nothing stopped, its container ran on\n$/,
    );
    expect(await fleet.text("n1", "events", "web")).not.toContain("broken");
  });

  test("most voters, and all machines but one: whole after the set wait, and the others come back", async () => {
    const said = await chaos(fleet, "--kill", "majority", "all-but-one", "--json");
    expect([said.code, said.errors]).toEqual([0, ""]);
    const { rounds }: ChaosAnswer = JSON.parse(said.out);
    expect(rounds.map(({ killed, machines }) => [killed, machines.length])).toEqual([
      ["majority", 2],
      ["all-but-one", 2],
    ]);
    for (const { killed, wholeAfterMs, recoverAfterMs } of rounds) {
      console.log(`    ${killed}: whole after ${wholeAfterMs} ms`);
      expect(recoverAfterMs).toBe(5_000);
      expect(wholeAfterMs).toBeGreaterThan(5_000);
    }
    await fleet.untilExactly("n1", "web", 3);
    const events = await fleet.text("n1", "events", "web");
    expect(events.match(/founded anew/g)?.length).toBe(2);
  });
});

describe.skipIf(missing.length > 0)("chaos on one machine", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("alone", 1);
    await fleet.text("n1", "run", fleet.image, "--name", "web", "--wait");
  });
  afterAll(async () => fleet?.down());

  test("leaves it its power, and says that none would be left", async () => {
    for (const kind of ["majority", "all-but-one"]) {
      const said = await chaos(fleet, "--kill", kind);
      expect([said.code, said.errors]).toEqual([1, expect.stringContaining("the lab has one machine")]);
    }
    expect((await fleet.status()).map(({ power }) => power)).toEqual(["on"]);
  });

  test("says so when a container ends while its agent is away, and gives the machine its agent back", async () => {
    const round = chaos(fleet, "--kill", "agent");
    await waitFor("the agent is gone", async () => fleet.agentPids("n1").length === 0);
    for (const pid of fleet.containers("web").flatMap(({ pids }) => pids)) killProcess(pid);
    const said = await round;
    expect([said.code, said.errors]).toEqual([1, expect.stringContaining("replica 0 ended on n1")]);
    expect((await fleet.status())[0]?.agent).toBe("running");
  });
});
