/**
 * Measures a store's write and a failover in a fleet of three, in alternation with another build.
 * Run as root: `bun bench/consensus.ts --baseline EXECUTABLE [--rounds 10]`.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { defined } from "../src/model/assert.ts";
import { writesPerSecond } from "../src/model/storage/store.ts";
import { binaryPath } from "../test/e2e/binary.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { waitFor } from "../test/wait-for.ts";
import { labOf } from "../test/e2e/replicated-lab.ts";
import { median } from "./node/measure.ts";

const { values } = parseArgs({
  options: { baseline: { type: "string" }, rounds: { type: "string", default: "10" } },
});
if (values.baseline === undefined) throw new Error("name the build to compare with: --baseline EXECUTABLE");
const rounds = Number(values.rounds);
const writesPerRound = 20;
const store = { namespace: "default", name: "bench" };
const fleets: Fleet[] = [];

/** Prints the medians of both builds. Each step of one build is followed by the same step of the other. */
async function compare(
  label: string,
  steps: number,
  measure: (fleet: Fleet, step: number) => Promise<number>,
): Promise<void> {
  const series = fleets.map((fleet) => ({ fleet, samples: new Array<number>() }));
  for (let step = 0; step < steps; step++)
    for (const { fleet, samples } of step % 2 === 0 ? series : series.toReversed())
      samples.push(await measure(fleet, step));
  const [baseline = NaN, own = NaN] = series.map(({ samples }) => median(samples));
  console.log(
    `${label}: ${own.toFixed(2)} ms, baseline ${baseline.toFixed(2)} ms, ratio ${(own / baseline).toFixed(2)}`,
  );
}

async function write(fleet: Fleet, step: number, isAtLeader: boolean): Promise<number> {
  const leader = (await fleet.client("n1").stores.values(store)).freshness.node;
  const machine = fleet.machines.find((one) => (one === leader) === isAtLeader);
  const { stores } = fleet.client(defined(machine, "a machine"));
  await Bun.sleep(1_000 / writesPerSecond / fleets.length);
  const startedAt = performance.now();
  await stores.put(store, "key", `${isAtLeader} ${step}`, {});
  return performance.now() - startedAt;
}

/** Cuts the power of a replica's machine, and returns the time until the replica runs elsewhere. */
async function failOver(fleet: Fleet, step: number, isLeaderLost: boolean): Promise<number> {
  const name = `web${step}`;
  const [victim, other] = [`n${1 + (step % 3)}`, `n${1 + ((step + 1) % 3)}`];
  const flags = [`--name=${name}`, `--prefer=node=${victim}`, "--wait"];
  await fleet.text(isLeaderLost ? victim : other, "run", ...flags, fleet.image);
  await waitFor(
    `${name} has three voters`,
    async () => (await fleet.inspect(other, name)).voters?.length === 3,
  );
  const lost = defined(fleet.containers(name)[0], "a container").machine;
  // The fault must not follow the phase of the failure detector's probes.
  await Bun.sleep(1_000 + 600 * Math.random());
  const lostAt = performance.now();
  // The lab may need longer to clean up than the fleet needs to fail over.
  const killing = labOf(fleet).kill(lost);
  while (fleet.containers(name).every(({ machine }) => machine === lost)) await Bun.sleep(5);
  const elapsedMs = performance.now() - lostAt;
  await killing;
  await fleet.lab("start", lost);
  await fleet.untilAllAlive();
  await fleet.text(other, "delete", name, "--wait");
  return elapsedMs;
}

try {
  for (const program of [resolve(values.baseline), binaryPath]) {
    const programs = { n1: program, n2: program, n3: program };
    const fleet = await Fleet.up(`bcon${fleets.length}`, 3, { programs, productionTimers: true });
    fleets.push(fleet);
    await fleet.text("n1", "run", "--name=pull", "--everywhere", "--wait", fleet.image);
    await fleet.text("n1", "delete", "pull", "--wait");
    await fleet.client("n1").stores.put(store, "key", "first", {});
  }
  const writes = rounds * writesPerRound;
  await compare("a store's write at its leader", writes, (fleet, step) => write(fleet, step, true));
  await compare("a store's write at a follower", writes, (fleet, step) => write(fleet, step, false));
  await compare("a failover from a follower", rounds, (fleet, step) => failOver(fleet, step, false));
  await compare("a failover from the leader", rounds, (fleet, step) => failOver(fleet, step, true));
} finally {
  for (const fleet of fleets) await fleet.down();
}
