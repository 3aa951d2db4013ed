/**
 * Days without a skip, on three machines. A skip accumulates nothing, so only this run shows a table or a heap that
 * grows with time. Both halves of the run have the same load, and the agents of two machines never restart.
 */
import { heapStats } from "bun:jsc";
import type { StormSummary } from "../workloads/storm.ts";
import { Audit } from "./audit.ts";
import { Fleet, type RunOptions } from "./fleet.ts";
import { TableGrowth } from "./growth.ts";
import * as kinds from "./kinds.ts";
import { day } from "./time.ts";
import { Subject, Users } from "./users.ts";

const stepsPerHalf = 24;
/** The steps of each half during which one machine is off. They last 36 hours in a run of eight days. */
const absence = { from: 6, until: 15 };
/** The growth of the heap that the second half may have. Compiled code is part of the heap. */
const heapSlackBytes = 4 * 2 ** 20;

function heapBytes(): number {
  Bun.gc(true);
  return heapStats().heapSize;
}

export async function liveForDays(days: number, options: RunOptions): Promise<StormSummary> {
  await using fleet = new Fleet({ ...options, nodes: 3, evictsTombstones: false });
  const { world } = fleet;
  const job = new Subject(kinds.scheduledJob("*/10 * * * *"), "report", "permanent");
  const users = new Users(fleet, { pool: [new Subject(kinds.ordinary, "web"), job], freshMax: 1 });
  const audit = new Audit(fleet, users);
  const growth = new TableGrowth(fleet);

  /** Returns the peak of the heap, which rises and falls with the compaction of the job's Raft log. */
  async function runHalf(): Promise<number> {
    let peakBytes = 0;
    for (let step = 0; step < stepsPerHalf; step++) {
      if (step === absence.from) world.powerOff(world.node(3));
      if (step === absence.until) await world.startAgent(world.node(3));
      await world.run((days * day) / (2 * stepsPerHalf));
      if (fleet.isWhole) await audit.run();
      await users.work();
      peakBytes = Math.max(peakBytes, heapBytes());
    }
    await audit.run();
    await audit.awaitRuns();
    return peakBytes;
  }

  await world.boot();
  await world.run(12_000);
  await users.change(job, users.nextValue());
  const before = await runHalf();
  growth.sample();
  const after = await runHalf();
  growth.check();
  console.log(`the heap peaks at ${before} bytes in the first half, and at ${after} in the second`);
  if (after > before + heapSlackBytes) fleet.fail(`Y8: the heap has grown from ${before} to ${after} bytes`);
  return fleet.summary({ faults: 2, convergedMs: 0 });
}
