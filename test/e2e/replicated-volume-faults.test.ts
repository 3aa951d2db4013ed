/**
 * PostgreSQL, MariaDB and SQLite on a replicated volume, while machines with lossy disks lose power or are
 * partitioned. With `LONG=1`, there are 30 power losses and 5 partitions. The normal run has only PostgreSQL.
 * The times are printed, not asserted. Every acknowledged row must survive.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { median } from "../../bench/node/measure.ts";
import { createRng, shuffled } from "../../src/core/rng.ts";
import type { Lab } from "../../src/lab/lab.ts";
import { isLong, rounds, runSeed } from "../rounds.ts";
import { deadlineMs, waitFor } from "../wait-for.ts";
import { databases } from "./database-image.ts";
import { DatabaseWriters } from "./database-writers.ts";
import { Fleet } from "./fleet.ts";
import {
  canReplicate,
  continuesWithout,
  labOf,
  metadataOn,
  receivedBytes,
  stopAndCompare,
  untilContinued,
  untilCurrent,
  type Roles,
} from "./replicated-lab.ts";

const storageMiB = 384;
const rng = createRng(runSeed);
const figures = new Map<string, readonly number[]>();
let fleet: Fleet;
let lab: Lab;
let writers: DatabaseWriters;

function record(figure: string, value: number): void {
  figures.set(figure, [...(figures.get(figure) ?? []), value]);
}

/** Injects a fault, waits until all databases commit again, and records their longest pause and their restarts. */
async function measure(fault: string, inject: () => Promise<void>): Promise<void> {
  const [sinceMs, starts] = [Date.now(), writers.starts];
  await inject();
  await writers.untilWritten();
  record(`${fault}: seconds without a commit`, writers.longestPauseMs(sinceMs) / 1_000);
  record(`${fault}: restarts`, writers.starts - starts);
}

async function losePrimary({ primary }: Roles): Promise<boolean> {
  await measure("primary's power loss", async () => {
    await lab.kill(primary);
    if (!(await continuesWithout(fleet, primary))) await lab.start(primary);
  });
  if (lab.isOn(primary)) return false;
  await lab.start(primary);
  return true;
}

async function loseBoth(firstBack: string, lastBack: string): Promise<boolean> {
  await lab.kill(firstBack, lastBack);
  await lab.start(firstBack);
  const continues = await continuesWithout(fleet, lastBack);
  if (continues) await writers.untilWritten();
  await lab.start(lastBack);
  return continues;
}

/** Makes the secondary outdated, and cuts the power of `victim` as soon as the resync begins. */
async function loseAmidResync(secondary: string, victim: string): Promise<void> {
  await measure("secondary's power loss", () => lab.kill(secondary));
  const sinceMs = Date.now();
  await lab.start(secondary);
  // A resync can be shorter than the pauses of `waitFor`. Its first step rewrites the metadata.
  while (metadataOn(fleet, secondary).writtenMs < sinceMs) {
    if (Date.now() > sinceMs + deadlineMs) throw new Error(`no resync began on ${secondary}`);
    await Bun.sleep(2);
  }
  await Bun.sleep(rng.int(200));
  const isAmid = metadataOn(fleet, secondary).state === "inconsistent";
  await lab.kill(victim);
  record("power loss aimed at a resync: hit (1) or late (0)", Number(isAmid));
  await lab.start(victim);
}

async function restartAgent(role: keyof Roles, machine: string): Promise<void> {
  await measure(`restart of the ${role}'s agent`, async () => {
    await lab.killAgent(machine);
    await lab.startAgent(machine);
    // The measurement includes the time in which the new agent adopts the copy.
    if (isLong) await Bun.sleep(3_000);
  });
}

/** Partitions two machines, or one from all, until a primary has continued without the other copy. */
async function partition({ primary, secondary }: Roles, machine: string, from?: string): Promise<boolean> {
  const generation = (): number =>
    Math.max(...[primary, secondary].map((one) => metadataOn(fleet, one).generation.number));
  const before = generation();
  await lab.cut(machine, from);
  const continues = from !== undefined || (await continuesWithout(fleet, machine));
  if (continues) {
    await waitFor("a new generation begins", () => generation() > before);
    await writers.untilWritten();
  }
  await lab.heal(undefined, undefined);
  return continues;
}

interface Fault {
  readonly name: string;
  readonly times: number;
  readonly powerLosses: number;
  readonly inject: (roles: Roles) => Promise<void>;
}

const faults: readonly Fault[] = [
  {
    name: "the primary loses power",
    times: rounds(1, 7),
    powerLosses: 1,
    inject: () => untilContinued(fleet, losePrimary),
  },
  {
    name: "the secondary loses power for 10 s",
    times: rounds(0, 3),
    powerLosses: 1,
    inject: async ({ primary, secondary }) => {
      // The length of the absence is part of the measurement.
      await Promise.all([measure("secondary's power loss", () => lab.kill(secondary)), Bun.sleep(10_000)]);
      const sinceMs = Date.now();
      await lab.start(secondary);
      await untilCurrent(fleet);
      record("back after 10 s: seconds from power-on to current", (Date.now() - sinceMs) / 1_000);
      const received = receivedBytes(fleet, secondary);
      record(
        "back after 10 s: percent of the used space sent",
        (100 * received) / (await writers.usedBytes(primary)),
      );
    },
  },
  {
    name: "both lose power, and the secondary is back first",
    times: rounds(0, 4),
    powerLosses: 1,
    inject: () => untilContinued(fleet, ({ primary, secondary }) => loseBoth(secondary, primary)),
  },
  {
    name: "both lose power, and the primary is back first",
    times: rounds(0, 2),
    powerLosses: 1,
    inject: () => untilContinued(fleet, ({ primary, secondary }) => loseBoth(primary, secondary)),
  },
  {
    name: "the secondary loses power, and again amid its resync",
    times: rounds(1, 4),
    powerLosses: 2,
    inject: ({ secondary }) => loseAmidResync(secondary, secondary),
  },
  {
    name: "the secondary loses power, and the primary amid the resync",
    times: rounds(0, 3),
    powerLosses: 2,
    inject: ({ primary, secondary }) => loseAmidResync(secondary, primary),
  },
  {
    name: "the primary is partitioned from all machines",
    times: rounds(1, 3),
    powerLosses: 0,
    inject: () => untilContinued(fleet, (roles) => partition(roles, roles.primary)),
  },
  {
    name: "the secondary is partitioned from all machines",
    times: rounds(0, 1),
    powerLosses: 0,
    inject: () => untilContinued(fleet, (roles) => partition(roles, roles.secondary)),
  },
  {
    name: "the primary is partitioned from the secondary",
    times: rounds(0, 1),
    powerLosses: 0,
    inject: () => untilContinued(fleet, (roles) => partition(roles, roles.primary, roles.secondary)),
  },
  {
    name: "both agents restart in turn",
    times: rounds(1, 2),
    powerLosses: 0,
    inject: async (roles) => {
      for (const role of ["primary", "secondary"] as const) await restartAgent(role, roles[role]);
    },
  },
];

describe.skipIf(!canReplicate("faults of replicated volumes"))("databases with two copies", () => {
  let powerLosses = 0;

  beforeAll(async () => {
    fleet = await Fleet.up("rflt", 3, { flags: ["--lossy-disks"] });
    lab = labOf(fleet);
    writers = await DatabaseWriters.prepare(fleet, isLong ? databases : ["postgresql"]);
    await writers.apply("n1", { copies: 2, storage: `${storageMiB}Mi` });
  });
  afterAll(async () => {
    if (figures.size > 0) console.log(`${writers.rowCount} acknowledged rows, ${powerLosses} power losses`);
    for (const [figure, values] of figures)
      console.log(
        `${figure}: median ${median(values).toFixed(1)}, of ${values.map((one) => Number(one.toFixed(1))).join(" ")}`,
      );
    await fleet?.down();
  });

  const schedule = shuffled(
    faults.flatMap((fault) => Array.from({ length: fault.times }, () => fault)),
    rng,
  );
  for (const [index, fault] of schedule.entries())
    test(`keep every acknowledged row when ${fault.name} (fault ${index + 1})`, async () => {
      await untilCurrent(fleet);
      await Bun.sleep(rng.int(1_500));
      await fault.inject(await untilCurrent(fleet));
      powerLosses += fault.powerLosses;
      await fleet.untilAllAlive();
      await writers.untilWritten();
      expect(await writers.problems("n1")).toEqual([]);
    });

  test("have equal copies with an intact file system after the faults", async () => {
    expect(await stopAndCompare(fleet, storageMiB * 1024 ** 2)).toEqual([]);
  });
});
