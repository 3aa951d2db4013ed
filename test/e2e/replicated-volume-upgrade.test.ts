/**
 * A replicated PostgreSQL of the base release is upgraded under writes, one machine at a time, on disks that
 * lose unsynced writes. The tests are consecutive steps, and each checks every acknowledged row. Only the
 * long run has them. The pauses and restarts are printed, not asserted, because they depend on the host's
 * load. The steps include downgrades, and failovers in both directions between the releases.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { Lab } from "../../src/lab/lab.ts";
import { version } from "../../package.json";
import { baseRelease } from "../releases/releases.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { binaryPath, mustRun } from "./binary.ts";
import { DatabaseWriters } from "./database-writers.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease } from "./release-programs.ts";
import {
  canReplicate,
  continuesWithout,
  labOf,
  stopAndCompare,
  untilContinued,
  untilCurrent,
} from "./replicated-lab.ts";

const storageMiB = 384;
/** This machine votes, but never has a copy, so every failover goes to a known release. */
const witness = "n3";
/** The machines with the copies, in the order of their upgrades. */
let first: string;
let last: string;
let release: string;
let fleet: Fleet;
let lab: Lab;
let writers: DatabaseWriters;

/** Runs a step, and asserts that the database recovers with two current copies and all its rows. */
async function expectNoLoss(name: string, step: () => Promise<void>): Promise<void> {
  const [sinceMs, starts] = [Date.now(), writers.starts];
  await step();
  await fleet.untilAllAlive();
  await untilCurrent(fleet);
  await writers.untilWritten();
  expect(await writers.problems(witness)).toEqual([]);
  const pauseMs = Math.round(writers.longestPauseMs(sinceMs));
  console.log(`${name}: ${pauseMs} ms without a commit, ${writers.starts - starts} restarts`);
}

/** Restarts the agent with another binary, and waits until all machines know its version. */
function install(machine: string, program: string): Promise<void> {
  return expectNoLoss(`${program === release ? "downgrade" : "upgrade"} of ${machine}`, async () => {
    await fleet.text(machine, "down", "--keep");
    await waitFor(`the agent of ${machine} has exited`, () => fleet.agentPids(machine).length === 0);
    await lab.startAgent(machine, program);
    await fleet.untilVersion(machine, program === release ? baseRelease.version : version);
  });
}

/** Cuts the primary's power, and restores it once the other machine has acknowledged a row. */
function failOver(): Promise<void> {
  return expectNoLoss("failover", () =>
    untilContinued(fleet, async ({ primary, secondary }) => {
      await lab.kill(primary);
      const continues = await continuesWithout(fleet, primary);
      if (continues) {
        await writers.untilWritten();
        expect(writers.machines).toEqual([secondary]);
      }
      await lab.start(primary);
      return continues;
    }),
  );
}

async function failOverAndBack(): Promise<void> {
  await failOver();
  await failOver();
}

async function makePrimary(machine: string): Promise<void> {
  if ((await untilCurrent(fleet)).primary !== machine) await failOver();
  expect(writers.machines).toEqual([machine]);
}

const isSkipped = !isLong || !canReplicate("the upgrade of a replicated volume");

describe.skipIf(isSkipped)(`a replicated PostgreSQL of ${baseRelease.version}`, () => {
  beforeAll(async () => {
    release = await buildRelease();
    const programs = { n1: release, n2: release, n3: release };
    fleet = await Fleet.up("rupg", 3, { programs, flags: ["--lossy-disks"] });
    lab = labOf(fleet);
    writers = await DatabaseWriters.prepare(fleet, ["postgresql"]);
    const place = { on: [`node!=${witness}`] };
    const manifest = writers.manifest({ copies: 2, storage: `${storageMiB}Mi`, place }, { shared: false });
    await mustRun([release, "apply", "-f", manifest, "--wait", "--timeout=5m"], fleet.environment(witness));
    await writers.untilWritten();
    ({ secondary: first, primary: last } = await untilCurrent(fleet));
  });
  afterAll(async () => fleet?.down());

  test("keeps its rows when the secondary is upgraded", () => install(first, binaryPath));

  test("keeps its rows in a failover to the upgraded machine, and back", failOverAndBack);

  test("keeps its rows when the secondary is downgraded, and then takes over", async () => {
    await makePrimary(last);
    await install(first, release);
    await makePrimary(first);
  });

  test("keeps its rows when the primary and the machine without a copy are upgraded", async () => {
    for (const machine of [first, witness]) await install(machine, binaryPath);
  });

  test("keeps its rows in a failover to the last machine of the base release, and back", failOverAndBack);

  test("keeps its rows when the primary is downgraded while the volume is mounted", async () => {
    await makePrimary(first);
    await install(first, release);
  });

  test("keeps its rows when the last machine is upgraded with a volume that the base release mounted", async () => {
    await makePrimary(last);
    for (const machine of [first, last]) await install(machine, binaryPath);
  });

  test("keeps its rows in a failover in each direction after the upgrade", failOverAndBack);

  test("keeps its rows when the primary goes back after the whole fleet was upgraded", async () => {
    await install((await untilCurrent(fleet)).primary, release);
  });

  test("has equal copies with an intact file system after the upgrade", async () => {
    expect(await stopAndCompare(fleet, storageMiB * 1024 ** 2)).toEqual([]);
    console.log(`${writers.rowCount} acknowledged rows`);
  });
});
