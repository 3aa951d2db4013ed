/**
 * Measures the throughput and the new connections per second of a private and a public published port, in alternation
 * with another build, by default the last release. The exit code is 1 if a ratio is below 0.97.
 *
 * Run as root: `bun bench/published-ports.ts [--baseline EXECUTABLE] [--rounds 70] [--via n1]`. It needs `haproxy` and `wrk`.
 */
import { availableParallelism } from "node:os";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { switchAddress4 } from "../src/lab/switch.ts";
import { binaryPath, mustRun, run } from "../test/e2e/binary.ts";
import { pushExampleImages } from "../test/e2e/example-images.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { onSwitch } from "../test/e2e/floating-lab.ts";
import { addressOf } from "../test/e2e/ingress-lab.ts";
import { buildRelease } from "../test/e2e/release-programs.ts";
import { waitFor } from "../test/wait-for.ts";
import { median } from "./node/measure.ts";

const { values } = parseArgs({
  options: {
    baseline: { type: "string" },
    rounds: { type: "string", default: "70" },
    via: { type: "string", default: "n1" },
  },
});
const minRatio = 0.97;
const address = addressOf(values.via);
const publicClient = "198.51.100.7";
/** The client and the server share one core, so the kernel's work for each packet lowers the rate. */
const core = `${availableParallelism() - 1}`;
const config = `frontend web
 mode http
 timeout client 1m
 bind :80
 http-request return status 200 content-type text/plain string hello`;

const cases = [
  { kind: "private", port: 8080, from: switchAddress4 },
  { kind: "public", port: 8081, from: publicClient },
].flatMap((port) => [
  { ...port, figure: "requests on open connections", flags: [] },
  { ...port, figure: "new connections", flags: ["-H", "Connection: close"] },
]);

const fleets: Fleet[] = [];
async function start(program: string): Promise<Fleet> {
  const fleet = await Fleet.up(`bpp${fleets.length}`, 2, { programs: { n1: program, n2: program } });
  fleets.push(fleet);
  await fleet.inSwitch("ip", "address", "add", publicClient, "dev", "lo");
  const scripts = {
    start: `echo '${config}' >/config; exec busybox taskset -c ${core} haproxy -db -f /config`,
  };
  await pushExampleImages(fleet, {
    "library/web:1": { programs: { haproxy: "haproxy" }, scripts, settings: ["cmd=start"] },
  });
  const flags = ["--name=web", "--constraint=node=n1", "-p", "8080:80", "-p", "0.0.0.0:8081:80", "--wait"];
  await mustRun([program, "run", "web:1", ...flags], fleet.environment("n1"));
  const curl = onSwitch(fleet, "curl", "-sm2", "--noproxy", "*", `http://${address}:8081/`);
  await waitFor("the port responds", async () => (await run(curl)).code === 0);
  return fleet;
}

async function rateOf(fleet: Fleet, { port, from, flags }: (typeof cases)[number]): Promise<number> {
  await mustRun(onSwitch(fleet, "ip", "route", "replace", address, "dev", "br0", "src", from));
  // Short samples keep the two builds close in time. wrk takes only whole seconds, but also reports after SIGINT.
  const interrupt = ["timeout", "--preserve-status", "--signal=INT", "0.28"];
  const wrk = [...interrupt, "wrk", "-t1", "-c16", "-d1s", ...flags, `http://${address}:${port}/`];
  const output = await mustRun(onSwitch(fleet, "taskset", "--cpu-list", core, ...wrk));
  if (/Non-2xx|Socket errors/.test(output)) throw new Error(`requests to port ${port} failed:\n${output}`);
  return Number(/Requests\/sec:\s+([\d.]+)/.exec(output)?.[1]);
}

try {
  const other = await start(values.baseline === undefined ? await buildRelease() : resolve(values.baseline));
  const own = await start(binaryPath);
  for (const one of cases) {
    const pairs: (readonly [own: number, other: number])[] = [];
    for (let round = 0; round < Number(values.rounds); round += 1) {
      const order = round % 2 === 0 ? ([own, other] as const) : ([other, own] as const);
      const [first, second] = [await rateOf(order[0], one), await rateOf(order[1], one)];
      pairs.push(round % 2 === 0 ? [first, second] : [second, first]);
    }
    const ratios = pairs.map(([ours, theirs]) => ours / theirs).toSorted((a, b) => a - b);
    // The median's 95% confidence interval lies about the square root of the count on each side of the middle rank.
    const rank = Math.max(0, Math.floor(ratios.length / 2 - Math.sqrt(ratios.length)));
    const [ratio, low, high] = [median(ratios), ratios[rank], ratios.at(-1 - rank)].map((value) =>
      value?.toFixed(3),
    );
    const [ours, theirs] = ([0, 1] as const).map((at) => Math.round(median(pairs.map((pair) => pair[at]))));
    console.log(
      `${one.kind} port, ${one.figure} per second: ${ours}, baseline ${theirs}, ratio ${ratio} (${low} to ${high})`,
    );
    if (!(median(ratios) >= minRatio)) process.exitCode = 1;
  }
} finally {
  for (const fleet of fleets) await fleet.down();
}
