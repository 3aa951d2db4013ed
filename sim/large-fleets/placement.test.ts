/** Placement finds nodes outside the partial views of the API node and the leader. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { jobDefaults } from "../../src/model/jobs/job.ts";
import { isLong } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/world.ts";
import {
  agentOf,
  apply,
  areFarApart,
  bootFleet,
  closeWorld,
  codeOf,
  holdersOf,
  inspect,
  keyOf,
  label,
  leaderOf,
  nextRequest,
  runsOn,
  settled,
  specOf,
  strangerOf,
  strangersOf,
  world,
} from "./harness.ts";

beforeAll(() => bootFleet({ nodes: 30 }));
afterAll(closeWorld);

const api = () => world.node(1);
const on = ({ name }: SimulatedNode) => ({ place: { on: [`node=${name}`] } });
const big = { template: templateOf("big", 0) };

async function remove(...names: readonly string[]): Promise<void> {
  for (const name of names) await settled(agentOf(api()).deployments.delete(keyOf(name), nextRequest()));
  for (const name of names) await runsOn(name, []);
}

test("the only node with a label gets the replica, and a label that no node has is refused", async () => {
  const only = strangerOf(api());
  const spec = specOf("rare", { place: { on: ["gpu"] } });
  expect(codeOf(await settled(agentOf(api()).deployments.declare(spec, nextRequest())))).toBe("unplaceable");
  await label([only], "gpu");
  const from = world.clock.now();
  await apply(api(), spec);
  await runsOn("rare", [only]);
  expect(world.clock.now() - from).toBeLessThan(5_000);
});

test("a create uses the API node's view if the search is slow", async () => {
  const query = spyOn(agentOf(api()).discovery, "query").mockReturnValueOnce(new Promise<never>(() => {}));
  await apply(api(), specOf("hurried")).finally(() => query.mockRestore());
  await remove("hurried");
});

test("the response to a create counts voters outside the API node's view as up", async () => {
  const target = strangerOf(api());
  const outcome = await settled(agentOf(api()).deployments.declare(specOf("far", on(target)), nextRequest()));
  expect(outcome).toMatchObject({ value: { notes: [] } });
  await runsOn("far", [target]);
  await remove("far");
});

test.if(isLong)("a leader moves a replica to a named stranger, with or without an update", async () => {
  for (const version of [0, 1]) {
    const target = strangerOf(leaderOf("rare"));
    await apply(api(), specOf("rare", { ...on(target), template: templateOf("web", version) }));
    await runsOn("rare", [target]);
  }
});

test.if(isLong)("affinity, a preference and a shared volume each lead a leader to a stranger", async () => {
  const mounts = [
    { kind: "volume", volume: "files", target: "/files", readOnly: false, shared: true },
  ] as const;
  const template = singleContainer({ image: "web", mounts });
  await apply(api(), specOf("near", { replicas: 0 }));
  for (const [at, more] of [
    { place: { on: ["runs=default/anchor0"] } },
    { place: { prefer: ["liked1"] } },
    { template },
  ].entries()) {
    const target = strangerOf(leaderOf("near"));
    await label([target], `liked${at}`);
    await apply(target, specOf(`anchor${at}`, { ...more, ...on(target) }));
    await apply(api(), specOf("near", more));
    await runsOn("near", [target]);
    await apply(api(), specOf("near", { ...more, replicas: 0 }));
  }
});

test.if(isLong)(
  "a leader preempts only when no stranger has capacity, and then reports the real shortage",
  async () => {
    const urgent = (replicas: number) =>
      specOf("urgent", { ...big, replicas, place: { on: ["pool"], priority: "high" } });
    await apply(api(), urgent(0));
    const full = leaderOf("urgent");
    const free = strangerOf(full);
    await label([full, free], "pool");
    await apply(api(), specOf("filler", { ...big, replicas: 2, ...on(full) }));
    await apply(api(), urgent(1));
    await runsOn("urgent", [free]);
    await apply(api(), urgent(5), 4);
    await world.run(3_000);
    const { unplaced } = await inspect(strangerOf(full), "urgent");
    expect(unplaced.join()).toMatch(/2 nodes: not enough .*other nodes: searched without success/);
    await remove("filler", "urgent");
  },
);

test("everywhere runs on matching strangers, and the quota counts them", async () => {
  const nodes = strangersOf(api()).slice(0, 3);
  await label(nodes, "edge");
  const spec = specOf("edge", { place: { everywhere: true, on: ["edge"] } });
  await apply(api(), spec, 3);
  const added = strangersOf(leaderOf("edge")).slice(0, 2);
  await label(added, "edge");
  if (!isLong) await apply(api(), spec, 5);
  await runsOn("edge", [...nodes, ...added], 62_000);
  await settled(agentOf(api()).quotas.set("small", { replicas: 4 }));
  const declared = agentOf(api()).deployments.declare({ ...spec, namespace: "small" }, nextRequest());
  expect(codeOf(await settled(declared))).toBe("over-quota");
  await remove("edge");
});

test("everywhere is refused if more machines match than a result can list", async () => {
  const { discovery, deployments } = agentOf(api());
  using _ = spyOn(discovery, "list").mockResolvedValue({ rows: [], isTruncated: true, coverage: 1 });
  const declared = deployments.declare(specOf("all", { place: { everywhere: true } }), nextRequest());
  expect(await settled(declared).catch(String)).toContain("more than 1000 machines");
});

test.if(isLong)("two deployments publish the same port on different machines", async () => {
  const template = templateOf("shop", 0);
  await apply(api(), specOf("shop", { template, ...on(api()) }));
  await apply(api(), specOf("other-shop", { template, ...on(strangerOf(api())) }));
  const third = agentOf(api()).deployments.declare(
    specOf("third-shop", { template, ...on(api()) }),
    nextRequest(),
  );
  expect(JSON.stringify(await settled(third))).toContain("8080");
});

test.if(isLong)("a job runs on a stranger", async () => {
  const target = strangerOf(api());
  await apply(api(), specOf("job", { template: templateOf("job", 1), job: jobDefaults, ...on(target) }));
  await runsOn("job", [target]);
  await remove("job");
});

test.if(isLong)("scaling up spreads replicas beyond the leader's view, where they stay", async () => {
  await remove("rare", "anchor0", "anchor1", "anchor2", "shop", "other-shop");
  await apply(api(), specOf("wide"));
  await apply(api(), specOf("wide", { replicas: 26 }));
  expect(new Set(holdersOf("wide")).size).toBe(26);
  expect(holdersOf("wide").some((node) => areFarApart(node, leaderOf("wide")))).toBe(true);
  const before = holdersOf("wide");
  // The death of a bystander changes the leaf sets.
  world.powerOff(
    defined(
      world.live.find((node) => !world.running().some((one) => one.node === node)),
      "an idle node",
    ),
  );
  await world.run(160_000);
  await runsOn("wide", before, 0);
});
