/**
 * Measures the failover from a machine behind NAT, in alternation with the failover from a reachable machine.
 * Run as root: `bun bench/nat.ts [--rounds 5]`.
 */
import { parseArgs } from "node:util";
import { Fleet } from "../test/e2e/fleet.ts";
import { waitFor } from "../test/wait-for.ts";
import { median } from "./node/measure.ts";

const { values } = parseArgs({ options: { rounds: { type: "string", default: "5" } } });
/** The time in which a new cohort gets its voters. */
const settleMs = 5_000;
const fleet = await Fleet.up("bnat", 4, { nat: ["n4"], productionTimers: true });

/** Returns the seconds from the power cut until the replica's process runs on another machine. */
async function failover(machine: string, name: string): Promise<number> {
  await waitFor("no machine has a taint", async () =>
    (await fleet.nodes("n1")).every(({ taints = [] }) => taints.length === 0),
  );
  await fleet.text("n1", "run", fleet.image, `--name=${name}`, `--prefer=node=${machine}`, "--wait");
  await Bun.sleep(settleMs);
  const hasMoved = (): boolean => fleet.containers(name).some((one) => one.machine !== machine);
  if (hasMoved()) throw new Error(`${name} does not run on ${machine}`);
  const cutAt = performance.now();
  await fleet.lab("kill", machine);
  while (!hasMoved()) await Bun.sleep(20);
  const seconds = (performance.now() - cutAt) / 1_000;
  await fleet.lab("start", machine);
  await fleet.untilAllAlive();
  await fleet.text("n1", "delete", name, "--wait");
  return seconds;
}

try {
  const times: Record<"nat" | "reachable", number[]> = { nat: [], reachable: [] };
  for (let round = 0; round < Number(values.rounds); round += 1) {
    times.nat.push(await failover("n4", `home${round}`));
    times.reachable.push(await failover("n3", `cloud${round}`));
  }
  for (const [label, all] of Object.entries(times))
    console.log(
      `${label}: median ${median(all).toFixed(2)} s (${all.map((one) => one.toFixed(2)).join(", ")})`,
    );
  console.log(`ratio ${(median(times.nat) / median(times.reachable)).toFixed(2)}`);
} finally {
  await fleet.down();
}
