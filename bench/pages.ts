/**
 * Measures the cost of open web dashboards to the machine that serves them. Run as root: `bun bench/pages.ts
 * [--binary dist/muster] [--deployments 30] [--replicas 1] [--pages 10] [--settle 60] [--seconds 20]
 * [--rounds 3]`.
 *
 * A lab of three machines alternates between three loads: no clients, the open pages, and one client that
 * polls `GET /v1/deployments` each second. For the pages, the CPU of both the agent and `muster ui --web` is
 * counted. For the polling client, only the agent's CPU is counted.
 */
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { Lab } from "../src/lab/lab.ts";
import { subprotocol, type WatchMessage } from "../src/addons/ui/page-messages.ts";
import { linkOf } from "../test/e2e/browser.ts";
import { agentOf, declareAll, poll } from "./node/idle-fleet.ts";
import { cpuShare, median, until, memoryUsageOf } from "./node/measure.ts";

const { values } = parseArgs({
  options: {
    binary: { type: "string", default: join(import.meta.dir, "..", "dist", "muster") },
    deployments: { type: "string", default: "30" },
    replicas: { type: "string", default: "1" },
    pages: { type: "string", default: "10" },
    settle: { type: "string", default: "60" },
    seconds: { type: "string", default: "20" },
    rounds: { type: "string", default: "3" },
  },
});
const binary = resolve(values.binary);
const deployments = Number(values.deployments);

const place = { name: "pages", directory: join(tmpdir(), "muster-pages") };
let server: Bun.Subprocess<"ignore", "pipe", "pipe"> | undefined;
try {
  const lab = await Lab.up(place, { machines: 3, binary: [binary], plainHttpRegistries: [] });
  await declareAll(lab, deployments, Number(values.replicas));
  const unix = lab.socketOf("n1");
  const agent = agentOf(lab, "n1");
  server = Bun.spawn([binary, "--socket", unix, "ui", "--web"], { stdio: ["ignore", "pipe", "pipe"] });
  const { pid } = server;
  const link = new URL(await linkOf(server));
  const body = JSON.stringify({ key: link.hash.slice("#key=".length) });
  const token = String(await (await fetch(new URL("/session", link), { method: "POST", body })).json());
  await Bun.sleep(Number(values.settle) * 1_000);

  /**
   * Returns the CPU usage of the agent and the web server, after a pause for garbage collection from the
   * previous phase.
   */
  const measure = async (): Promise<readonly number[]> => {
    await Bun.sleep(3_000);
    return Promise.all([agent, pid].map((one) => cpuShare([one], Number(values.seconds))));
  };
  const rounds: Record<"none" | "watched" | "serving" | "polled", number>[] = [];
  for (let round = 0; round < Number(values.rounds); round++) {
    const [none = 0] = await measure();
    const pages = await Promise.all(Array.from({ length: Number(values.pages) }, () => open(link, token)));
    const [watched = 0, serving = 0] = await measure();
    for (const page of pages) page.close();
    const polling = new AbortController();
    void poll(unix, polling.signal);
    const [polled = 0] = await measure();
    polling.abort();
    rounds.push({ none, watched, serving, polled });
  }
  const [none = 0, watched = 0, serving = 0, polled = 0] = (
    ["none", "watched", "serving", "polled"] as const
  ).map((what) => median(rounds.map((one) => one[what])));
  const [pagesAdd, programAdds] = [watched - none + serving, polled - none];
  console.log(`no clients: the agent uses ${none.toFixed(2)} % of a core`);
  console.log(
    `${values.pages} pages add ${pagesAdd.toFixed(2)} %, of which the server takes ${serving.toFixed(2)}`,
  );
  console.log(`one program that polls adds ${programAdds.toFixed(2)} %`);
  console.log(`the server's memory: ${memoryUsageOf([pid]).rssMiB.toFixed(0)} MiB (RSS)`);
  if (pagesAdd >= programAdds) process.exitCode = 1;
} finally {
  server?.kill();
  await Lab.down(place);
  await rm(place.directory, { recursive: true, force: true });
}

/**
 * Opens the WebSocket of a page, and waits until it has received the whole fleet. `close` throws if the
 * updates were interrupted.
 */
async function open(link: URL, token: string): Promise<{ close(): void }> {
  const socket = new WebSocket(`ws://${link.host}/watch`, [subprotocol, `bearer.${token}`]);
  const received = { deployments: 0, usages: 0, losses: 0 };
  socket.addEventListener("message", ({ data }) => {
    const message: WatchMessage = JSON.parse(String(data));
    if ("whole" in message)
      received.deployments = message.whole.filter((line) => "deployment" in line).length;
    else if ("lines" in message) received.usages += message.lines.filter((line) => "usage" in line).length;
    else received.losses++;
  });
  await until("a page has all deployments", 30_000, async () => received.deployments === deployments);
  return {
    close() {
      socket.close();
      if (received.losses > 0 || received.usages < Number(values.seconds) / 3)
        throw new Error(`a page received ${JSON.stringify(received)}`);
    },
  };
}
