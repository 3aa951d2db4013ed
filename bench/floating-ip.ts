/**
 * Measures the gap in responses at a floating IP when its machine loses power, compared with the failover of a
 * deployment with one replica. Run as root: `bun bench/floating-ip.ts [--machines 3,2] [--rounds 5]`.
 */
import { parseArgs } from "node:util";
import { defined } from "../src/model/assert.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { applyWeb, gapMsDuring, untilOneHolder } from "../test/e2e/floating-lab.ts";
import { addressOf } from "../test/e2e/ingress-lab.ts";
import { waitFor } from "../test/wait-for.ts";

const { values } = parseArgs({
  options: { machines: { type: "string", default: "3,2" }, rounds: { type: "string", default: "5" } },
});
const address = "10.99.7.7";
/** The time in which the cohorts take a returned machine back as a voter. */
const settleMs = 8_000;
const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`;

/** Cuts the power of the machine that runs the deployment, and returns the gap at the URL. */
async function powerCut(
  fleet: Fleet,
  deployment: string,
  urlAt: (survivor: string) => string,
): Promise<number> {
  await Bun.sleep(settleMs);
  await untilOneHolder(fleet, address);
  const victim = await waitFor(`${deployment} is ready`, async () => {
    const { replicas } = await fleet.inspect("n1", deployment);
    return replicas.find(({ ready }) => ready)?.nodeName;
  });
  const survivor = victim === "n1" ? "n2" : "n1";
  const gapMs = await gapMsDuring(fleet, urlAt(survivor), () => fleet.lab("kill", victim));
  await fleet.lab("start", victim);
  await fleet.untilAllAlive();
  return gapMs;
}

function printMedian(label: string, gaps: readonly number[]): number {
  const median = defined(gaps.toSorted((a, b) => a - b)[gaps.length >> 1], "a round");
  console.log(`  ${label}: median ${seconds(median)} (${gaps.map(seconds).join(", ")})`);
  return median;
}

for (const machines of values.machines.split(",").map(Number)) {
  const fleet = await Fleet.up("bfloat", machines, { productionTimers: true });
  try {
    await applyWeb(fleet, "web", 8080, { place: { everywhere: true } });
    await applyWeb(fleet, "plain", 8081, {});
    await fleet.text("n1", "add", "floating-ip", `address=${address}`);
    const floating: number[] = [];
    const plain: number[] = [];
    for (let round = 0; round < Number(values.rounds); round += 1) {
      floating.push(await powerCut(fleet, "muster/floating-ip", () => `http://${address}:8080/`));
      plain.push(await powerCut(fleet, "plain", (survivor) => `http://${addressOf(survivor)}:8081/`));
    }
    console.log(`${machines} machines`);
    const gapMs = printMedian("floating IP", floating);
    const ratio = gapMs / printMedian("plain failover", plain);
    const allowedMs = machines === 2 ? 10_000 : 3_000;
    console.log(
      `  ratio ${ratio.toFixed(2)} (targets: a ratio of at most 2, a gap of at most ${seconds(allowedMs)})`,
    );
    if (ratio > 2 || gapMs > allowedMs) process.exitCode = 1;
  } finally {
    await fleet.down();
  }
}
