/** The figures of a service's requests, from the leader to the commands, the watch and the metrics. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { DashboardState } from "../../src/addons/ui/state/dashboard-state.ts";
import { viewModelOf } from "../../src/addons/ui/state/view-model.ts";
import { defined } from "../../src/model/assert.ts";
import { trafficReportMs } from "../../src/model/ingress/traffic.ts";
import { valueOf } from "../../src/model/problems/problem.ts";
import type { WatchLine } from "../../src/model/watch/stream.ts";
import { apiFor } from "../../src/server/permissions/restricted-api.ts";
import { muster } from "../storage/command-line.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";

const manifest = (version: number): string =>
  `{name: web, image: web, replicas: 2, env: {V: "${version}"}, ports: [80], hosts: [shop.example.org]}`;
const apply = (version: number) => muster("apply -f - --wait", manifest(version));

let end: AbortController;
beforeEach(async () => {
  end = new AbortController();
  await bootWorld({ seed: 1, nodes: 3 });
  expect(await apply(1)).toMatchObject({ code: 0 });
});
afterEach(async () => {
  end.abort();
  await closeWorld();
});

/** Gives the leader reports of 100 requests. The numbers of errors are used in turn. */
async function serve(seconds: number, ...errors: readonly number[]): Promise<void> {
  for (let at = 0; at * trafficReportMs < seconds * 1_000; at++) {
    const leader = world.live.flatMap((node) => agentOf(node).cohorts()).find((one) => one.isCurrentLeader);
    const latenciesMs = [4, 4, 4, 1_500];
    const report = { requests: 100, errors: errors[at % errors.length] ?? 0, replicas: [], latenciesMs };
    defined(leader, "a leader").feed({ kind: "traffic", report });
    await world.run(trafficReportMs);
  }
}

/** Returns the lines of a watch, which grow until the test ends. */
function watch(within?: readonly string[]): readonly WatchLine[] {
  const lines: WatchLine[] = [];
  const query = { kinds: ["deployment", "node", "usage"], signal: end.signal } as const;
  const batches = valueOf(agent().watch.open({ ...query, ...(within && { within }) }));
  void (async () => {
    for await (const batch of batches) lines.push(...batch);
  })();
  return lines;
}

function dashboardRow(lines: readonly WatchLine[]) {
  const state = new DashboardState();
  for (const line of lines) state.apply(line);
  return defined(viewModelOf(state, 0).rows[0], "a row");
}

async function samplesOf(name: string): Promise<readonly number[]> {
  const all = await world.settle(Promise.all(world.live.map((one) => agentOf(one).fleet.metrics())), 5_000);
  const families = defined(all, "metrics")
    .flat()
    .filter((one) => one.name === `muster_deployment_${name}`);
  return families.flatMap(({ samples }) => samples.flatMap((one) => ("value" in one ? one.value : [])));
}

test("stats, the dashboards and the metrics show the requests until a minute after the last one", async () => {
  const lines = watch();
  await serve(60, 2);
  expect(dashboardRow(lines).traffic.slice(1)).toEqual(["2%", "4 ms", "1.5 s"]);
  expect(await samplesOf("latency_p95_seconds")).toEqual([1.5]);
  expect(await samplesOf("requests_per_second")).toEqual([expect.closeTo(50, -1)]);
  expect((await muster("stats web")).out).toMatch(/ P95\ndefault\/web +[\d.]+ +2% +4 ms +1\.5 s\n$/);
  const container = { container: "main", traffic: { medianMs: 4, p95Ms: 1_500 } };
  expect(JSON.parse((await muster("stats --json")).out)).toMatchObject([container, container]);
  expect((await muster("stats -n other")).out).not.toContain("P95");
  await world.run(62_000);
  expect(dashboardRow(lines).traffic).toEqual([]);
  expect(await samplesOf("requests_per_second")).toEqual([]);
  expect((await muster("stats")).out).not.toContain("P95");
});

test.each([
  ["default", true],
  ["other", false],
])("a viewer of the namespace %s gets the figures of default: %p", async (namespace, isShown) => {
  const lines = watch([namespace]);
  await serve(6, 0);
  const api = apiFor(agent(), { name: "viewer", role: "viewer", namespaces: [namespace] });
  const usage = await world.settle(api.containers.usage("fleet"), 5_000);
  expect([usage, lines].map((one) => JSON.stringify(one).includes("p95Ms"))).toEqual([isShown, isShown]);
});

test("the watch gets the start and the end of failing requests, and no other change of the figures", async () => {
  const lines = watch();
  await world.run(10_000);
  const before = lines.length;
  await serve(90, 25, 35, 31);
  expect(dashboardRow(lines)).toMatchObject({
    status: "about 30% of requests fail",
    health: { severity: "at-risk" },
  });
  await serve(90, 0, 3);
  const updates = lines
    .slice(before)
    .flatMap((line) => ("deployment" in line && "is" in line ? line.is : []));
  // The share may pass through one or two steps on its way down.
  expect(updates.map(({ failingPercent }) => failingPercent ?? "end").join()).toMatch(
    /^30(,[12]0){0,2},end$/,
  );
  expect(updates.filter(({ traffic }) => traffic !== undefined)).toEqual([]);
  expect(dashboardRow(lines).status).toBe("ok");
});

test("a service whose requests all fail is down within 40 s, and can still be applied and updated", async () => {
  expect(await apply(2)).toMatchObject({ code: 0 });
  const lines = watch();
  await serve(38, 100);
  const ps = await muster("ps");
  expect(ps.out).toEndWith(" about 100% of requests fail\n");
  expect(ps.errors).toContain("is down: web has failing requests");
  // The failures may be older than so young an update.
  expect(dashboardRow(lines).problems[0]?.next).toBe("muster logs default/web shows its output");
  await serve(30, 100);
  expect(dashboardRow(lines).problems[0]?.next).toEndWith(
    "is the cause, run muster rollout undo web -n default --to 1",
  );
  expect(await samplesOf("well")).toEqual([0]);
  for (const version of [2, 3]) {
    await serve(20, 100);
    expect(await apply(version)).toMatchObject({ code: 0 });
  }
});
