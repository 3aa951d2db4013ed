import { expect, test } from "bun:test";
import { formatByteSize } from "../../../format/bytes.ts";
import { formatCpuPercent } from "../../../format/cpu.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { formatStatus } from "../../../format/deployment-status.ts";
import { watchFleet } from "../../../client/streams/watch-fleet.ts";
import { problemsOf } from "../../../model/problems/diagnosis.ts";
import { ready, watched } from "../../../../test/watched-views.ts";
import { eventsKeptMax, DashboardState } from "./dashboard-state.ts";
import { formatRunState } from "./run-state.ts";
import { viewModelOf, type FleetViewModel } from "./view-model.ts";

test("the fleet is not called healthy before the initial sync, and a deployment without state needs attention", () => {
  const state = new DashboardState();
  expect(viewModelOf(state, 0).headline).toBe("Connecting to the fleet…");
  state.apply({ synced: true, unsure: [] });
  expect(viewModelOf(state, 0).headline).toBe("Nothing is deployed yet.");
  state.apply({ synced: true, unsure: ["shop/db"] });
  expect(viewModelOf(state, 0)).toMatchObject({
    headline: "One deployment needs attention.",
    rows: [{ label: "shop/db", runs: "?", status: "no member of its cohort responds" }],
  });
});

test("a dashboard of all namespaces reports a dependency that was the last deployment of its namespace", () => {
  const state = new DashboardState();
  const is = watched("web", [ready], { after: { "data/db": "ready" } });
  state.apply({ deployment: "shop/web", version: "", is });
  const blockerOf = (seesAll: boolean) => viewModelOf(state, 0, seesAll).rows[0]?.health.blocker;
  expect(blockerOf(true)).toBeUndefined();
  state.apply({ synced: true, unsure: [] });
  expect([blockerOf(true), blockerOf(false)]).toEqual(["missing", undefined]);
});

test("the heading counts the extra replica of an update", () => {
  const state = new DashboardState();
  state.apply({
    deployment: "shop/web",
    version: "",
    is: watched("web", [ready], { running: 3, desired: 2 }),
  });
  expect(viewModelOf(state, 0).rows.map(formatRunState)).toEqual(["3 replicas run"]);
});

test("the headline names a store with too few voters", () => {
  const state = new DashboardState();
  state.apply({ synced: true, unsure: [] });
  state.apply({ stores: [{ namespace: "shop", name: "web", voters: ["n1"], missingVoters: 2 }] });
  expect(viewModelOf(state, 0).headline).toStartWith("The store shop/web has too few voters.");
});

test("memory and CPU usage are formatted, and unknown values are empty", () => {
  expect([undefined, 0, 839_680, 1_363_149, 2 ** 30].map(formatByteSize)).toEqual([
    "",
    "0 B",
    "820 KiB",
    "1.3 MiB",
    "1 GiB",
  ]);
  expect([undefined, 4, 1300].map(formatCpuPercent)).toEqual(["", "0.4 %", "130 %"]);
});

test("workloads that lack a Secret are shown as waiting, and one without replicas as stopped", async () => {
  const node = await createMemoryNode();
  const end = new AbortController();
  try {
    const pod =
      "{containers: [{name: main, image: web, envFrom: [{secretRef: {name: login}}]}], restartPolicy";
    await node.muster(
      "apply -f -",
      `apiVersion: v1\nkind: Pod\nmetadata: {name: api}\nspec: ${pod}: Always}`,
    );
    await node.muster("apply -f -", `apiVersion: v1\nkind: Pod\nmetadata: {name: job}\nspec: ${pod}: Never}`);
    await node.muster("run web --name web --replicas 0");
    const state = new DashboardState();
    const client = new MusterClient(node.socketPath);
    for await (const line of watchFleet(client, { kinds: ["deployment"] }, { signal: end.signal })) {
      state.apply(line);
      if (state.deployments.size === 3) break;
    }
    const headings = viewModelOf(state, 0).rows.map((row) => `${row.label} ${formatRunState(row)}`);
    expect(headings).toEqual(["api is waiting", "job is waiting", "web is stopped"]);
  } finally {
    end.abort();
    await node.close();
  }
});

test("after a node is lost, the view model agrees with ps and contains no secrets", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const client = new MusterClient(node.socketPath);
  const state = new DashboardState();
  const end = new AbortController();
  const reading = (async () => {
    for await (const line of watchFleet(
      client,
      { kinds: ["deployment", "node", "event"] },
      { signal: end.signal },
    ))
      state.apply(line);
  })().catch((error: unknown) => {
    if (!end.signal.aborted) throw error;
  });
  const seen = (what: string, isSo: (viewModel: FleetViewModel) => boolean): Promise<FleetViewModel> =>
    waitFor(what, async () => [viewModelOf(state, 0)].find(isSo));
  try {
    await node.muster("run web --name web --replicas 3 --env WORD=hunter2 --wait -- /web hunter2");
    const manifest =
      "{name: db, image: web, replicas: 3, mounts: [{volume: data, target: /data, perReplica: true}]}";
    await node.muster("apply -f - -n shop --wait", manifest);
    const well = await seen(
      "all run",
      ({ headline, promises }) => headline === "All deployments are healthy." && promises.length === 6,
    );
    expect(well).toMatchObject({
      connectedNode: "n1",
      runningText: "6 replicas run on 3 nodes",
      unresponsiveText: "",
    });
    expect(well.rows[1]?.cohortText).toBe("leader n1, voters n1 n2 n3; tolerates the loss of one of them");
    expect(well.rows.map(({ dataText }) => dataText)).toEqual([
      "its replicas keep their data on n1, n2 and n3, so each replica is down while its node is down",
      undefined,
    ]);
    expect(JSON.stringify([...state.deployments])).not.toContain("hunter2");

    node.world.powerOff(node.world.node(3));
    const hurt = await seen(
      "the failover",
      ({ rows: [db, web] }) =>
        db?.problems[0]?.kind === "data-away" && web?.status === "ok" && web.on.length === 2,
    );
    expect(hurt).toMatchObject({
      headline: "One of two deployments needs attention.",
      unresponsiveText: "n3 is not responding",
      attentionCount: 1,
    });
    const [db, web] = hurt.rows;
    const view = await client.inspect({ namespace: "shop", name: "db" });
    expect(db?.status).toBe(formatStatus(view, problemsOf(view, { nowMs: hurt.nowMs })));
    expect(db?.status).toContain("(volume data); start n3 again");
    expect(db?.cells.map(({ words }) => words.replace(/replica \d /, ""))).toEqual([
      "running, leader",
      "running, voter",
      "lost, has the data, voter",
    ]);
    expect(web?.cohortText).toBe("leader n1, voters n1 n2 n3; n3 is dead, and one more loss pauses changes");
    expect(hurt.promises[0]).toMatchObject({
      label: "shop/db",
      assessment: "broken",
      mark: "fails",
      age: "",
    });
    await seen(
      "its story",
      () => state.timeline("default/web")[0]?.headline.includes("n3 died: 1 replica moved") === true,
    );

    state.apply({ synced: true, unsure: ["default/web"] });
    expect(viewModelOf(state, 0).rows[0]).toMatchObject({
      health: { severity: "unknown" },
      needsAttention: true,
      leader: undefined,
      status: "no leader responds; last known: healthy",
    });
  } finally {
    end.abort();
    await reading;
    await node.close();
  }
});

test("a history is bounded, and is removed with its deployment", () => {
  const state = new DashboardState();
  const event = "default/web";
  for (let index = 0; index < eventsKeptMax + 9; index++) {
    const is = {
      deployment: event,
      index,
      epoch: 1,
      atMs: index * 60_000,
      kind: "scaled",
      actor: "user",
      cause: `${index}`,
    };
    state.apply({ event, version: "", is });
  }
  state.apply({ event, missed: true });
  expect([state.timeline(event).length, state.timeline(event).at(-1)?.headline, state.hasGap(event)]).toEqual(
    [eventsKeptMax, "scaled: 9", true],
  );
  state.apply({ event, gone: true });
  expect(state.timeline(event)).toEqual([]);
});

test("CPU usage is unknown until a node has two readings, and again after it reboots", () => {
  const state = new DashboardState();
  const measured = [1_000, 3_000, 500].map((atMs) => {
    const machine = { cpuMicros: atMs * 250, cpuCount: 1, memoryBytes: 1, memoryTotalBytes: 2 };
    state.apply({
      usage: { nodes: [{ node: "a", nodeName: "n1", atMs, machine, containers: [] }], unreachable: [] },
    });
    return state.measured.has("n1") ? state.rates?.nodes[0]?.cpuMillis : undefined;
  });
  expect(measured).toEqual([undefined, 250, undefined]);
});

test("a shared replicated volume has a row with its users and problems, and counts as no replica", async () => {
  const node = await createMemoryNode();
  const end = new AbortController();
  try {
    await node.muster(
      "apply -f - --wait",
      "{volume: up, copies: 2, storage: 64Mi}\n---\n{name: web, image: web, mounts: [{volume: up, target: /up, shared: true}]}",
    );
    const state = new DashboardState();
    const client = new MusterClient(node.socketPath);
    for await (const line of watchFleet(client, { kinds: ["deployment", "node"] }, { signal: end.signal })) {
      state.apply(line);
      if ("synced" in line) break;
    }
    expect(viewModelOf(state, 0)).toMatchObject({
      headline: "1 volume needs attention.",
      runningText: "1 replica runs on 1 node",
      rows: [
        { label: "volume up", volume: { users: ["web"] }, images: [], problems: [{ kind: "one-copy" }] },
        { label: "web" },
      ],
    });
  } finally {
    end.abort();
    await node.close();
  }
});
