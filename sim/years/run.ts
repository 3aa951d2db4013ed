/** A simulated run of years. Each step has a fault, users' requests and a skip, and an audit if the fleet is whole. */
import { shuffled } from "../../src/core/rng.ts";
import { pick, randomStream } from "../world/random-stream.ts";
import type { StormSummary } from "../workloads/storm.ts";
import { Audit } from "./audit.ts";
import { faultNames, Faults } from "./faults.ts";
import { Fleet, type RunOptions } from "./fleet.ts";
import { TableGrowth } from "./growth.ts";
import * as kinds from "./kinds.ts";
import { day, hour, minute, year } from "./time.ts";
import { Tokens } from "./tokens.ts";
import { Subject, Users } from "./users.ts";
import { Volumes } from "./volumes.ts";

/** Later problems are mostly consequences of the first ones. */
const problemsMax = 8;

function poolOf(seed: number, nodes: number): readonly Subject[] {
  return [
    new Subject(kinds.ordinary, "web"),
    new Subject(kinds.ordinary, "web", "reused", "team"),
    new Subject(kinds.exclusive, "single"),
    new Subject(kinds.scheduledJob("* * * * *"), "report", seed % 2 === 0 ? "reused" : "permanent"),
    new Subject(kinds.store, "notes"),
    new Subject(kinds.store, "ledger", "permanent"),
    new Subject(kinds.document, "page"),
    new Subject(kinds.secret, "password"),
    new Subject(kinds.withPlainVolume, "files"),
    new Subject(kinds.withSharedVolume, "front"),
    new Subject(kinds.withSharedVolume, "back"),
    ...(nodes > 1 ? [new Subject(kinds.withReplicatedVolume, "db")] : []),
  ];
}

/**
 * Returns the time that each step skips: hours, days or months, and in every fourth step a share of the rest.
 * A step costs more in a larger fleet, which therefore gets fewer.
 */
function skipsOf(seed: number, years: number, nodes: number): readonly number[] {
  const rng = randomStream(seed, "skips");
  const steps = Math.ceil((20 + 7 * years) / (nodes + 1));
  const draw = (): number =>
    (pick(rng, [2 * hour, 6 * hour, 2 * day, 6 * day, 30 * day]) ?? 0) * (1 + rng.next());
  const short = Array.from({ length: steps }, draw);
  const shares = shuffled(
    short.map((_, step) => (step % 4 === 0 ? 0.1 + rng.next() : 0)),
    rng,
  );
  const sum = (all: readonly number[]): number => all.reduce((a, b) => a + b, 0);
  const restMs = Math.max(0, years * year - sum(short));
  return short.map((ms, step) => Math.ceil(ms + (restMs * (shares[step] ?? 0)) / sum(shares)));
}

export async function liveForYears(years: number, options: RunOptions): Promise<StormSummary> {
  const { seed } = options;
  const nodes = pick(randomStream(seed, "nodes"), [1, 2, 3, 3, 3, 4, 5, 5, 6, 7]) ?? 3;
  await using fleet = new Fleet({ ...options, nodes, evictsTombstones: seed % 3 === 0 });
  const { world } = fleet;
  const users = new Users(fleet, { pool: poolOf(seed, nodes), freshMax: 2 });
  const volumes = new Volumes(fleet, users);
  const tokens = new Tokens(fleet);
  const audit = new Audit(fleet, users);
  const growth = new TableGrowth(fleet);
  const skips = skipsOf(seed, years, nodes);

  async function check(): Promise<void> {
    tokens.check();
    await volumes.checkAndWrite();
  }
  async function work(): Promise<void> {
    await check();
    for (let requests = 1 + fleet.rng.int(4); requests > 0; requests--) await users.work();
    await users.workOnBothSides();
    await world.run(5_000);
    await check();
  }
  async function auditAll(): Promise<void> {
    await audit.run();
    if (!fleet.hasRightClocks) return;
    await audit.awaitRuns();
    await tokens.audit();
  }
  const faults = new Faults(fleet, volumes);

  await world.boot();
  await world.run(12_000);
  for (const subject of users.subjects) await users.change(subject, users.nextValue());
  for (const [step, skipMs] of skips.entries()) {
    if (fleet.problems.length >= problemsMax) break;
    if (fleet.isWhole) {
      await auditAll();
      await volumes.work();
      await tokens.work();
      await work();
    }
    if (fleet.evictsTombstones) {
      // The members of deleted cohorts must be gone before a machine misses the eviction of their tombstones.
      world.skip(2 * minute);
      await world.run(12_000);
    }
    if (fleet.isWhole || fleet.oneIn(2)) await faults.begin(fleet.pick(faultNames));
    await work();
    world.skip(skipMs);
    await world.run(15_000);
    await work();
    await faults.end("due");
    if (step < skips.length / 2) growth.sample();
  }
  await faults.end("all");
  await faults.end("all");
  const healedAt = fleet.now;
  await auditAll();
  await check();
  volumes.checkExpired();
  growth.check();
  return fleet.summary({ faults: faults.count, convergedMs: fleet.now - healedAt });
}
