/**
 * Image pinning. A version keeps its image when the tag moves, whatever happens to its replicas and its
 * cohort.
 */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec, ReplicaTemplate } from "../../src/model/deployment/spec.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pushBuild } from "../workloads/moving-tags.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
let world: World;
let requests = 0;
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

async function fleet(nodes: number): Promise<void> {
  world = new World({
    seed: 1,
    nodes,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    recoverAfterMs: 3_000,
  });
  for (const tag of ["web", "job"]) pushBuild(world, tag, 1);
  await world.boot();
}

const agent = (node = world.live[0]) => defined(node?.agent, "an agent");
const write = () => ({ requestId: `r${++requests}` });

async function declare(replicas: number, template: ReplicaTemplate = templateOf("web", 0)): Promise<void> {
  const spec: DeploymentSpec = { ...key, replicas, template };
  const response = await world.settle(
    agent().deployments.declare(spec, { ...write(), createOnly: false }),
    5_000,
  );
  expect(response?.ok).toBe(true);
}

async function scale(replicas: number): Promise<void> {
  expect((await world.settle(agent().deployments.scale(key, replicas, write()), 5_000))?.ok).toBe(true);
}

async function view() {
  const response = await world.settle(agent().deployments.inspect(key), 5_000);
  return defined(response?.ok === true ? response.value : undefined, "the deployment");
}

/** Runs for `afterMs`, and returns the image build numbers of the running containers. */
async function builds(afterMs = 20_000): Promise<string> {
  await world.run(afterMs);
  const all = world.live
    .flatMap(({ machine }) => machine.all())
    .filter(({ status }) => status.phase === "running");
  return all
    .map(({ spec }) => spec.env.find((line) => line.startsWith("BUILD="))?.slice(6) ?? "")
    .toSorted()
    .join("");
}

const pull = (node: SimulatedNode) =>
  world.settle(Array.fromAsync(agent(node).images.pull("web", { pull: "always" })), 1_000);

test("new and replacement replicas get the pinned image in all containers", async () => {
  await fleet(4);
  await declare(1, templateOf("duo", 0));
  expect(await builds()).toBe("11");
  const { pins } = await view();
  expect(pins?.map(({ image }) => image)).toEqual(["job", "web"]);
  for (const tag of ["web", "job"]) pushBuild(world, tag, 2);
  await scale(3);
  expect(await builds()).toBe("111111");
  world.destroy(defined(world.running().at(-1), "a replica").node);
  expect(await builds()).toBe("111111");
  for (const { containers } of (await view()).replicas) expect(containers[0]?.pin).toEqual(pins?.[0]);
});

test("replicas that start with different images converge on one", async () => {
  await fleet(3);
  await pull(world.node(2));
  pushBuild(world, "web", 2);
  await declare(3);
  expect(await builds(300)).toMatch(/^1+2+$/);
  expect(await builds(40_000)).toMatch(/^(111|222)$/);
  const { replicas, templateHash } = await view();
  expect(replicas.map((one) => one.templateHash)).toEqual([templateHash, templateHash, templateHash]);
});

test.each([2, 3])(
  "a cohort that loses %i of its three voters is recovered with its pinned image",
  async (lost) => {
    await fleet(7);
    await declare(1);
    expect(await builds()).toBe("1");
    pushBuild(world, "web", 2);
    const holder = defined(world.running()[0], "a replica").node;
    const voters = world.live.filter((node) => agent(node).cohorts().length > 0);
    for (const node of new Set(
      [holder, ...voters].slice(0, 1).concat(voters.filter((one) => one !== holder).slice(0, lost - 1)),
    ))
      world.destroy(node);
    expect(await builds(60_000)).toBe("1");
    expect((await view()).epoch).toBeGreaterThan(1);
  },
);

test("an image deleted from the registry comes from another node, or the status says why no node can run it", async () => {
  await fleet(2);
  await declare(1);
  expect(await builds()).toBe("1");
  const digest = defined(world.registry.digestOf("web"), "a digest");
  pushBuild(world, "web", 2);
  world.registry.drop("web", digest);
  await scale(2);
  expect(await builds()).toBe("11");
  expect(new Set(world.running().map(({ node }) => node)).size).toBe(2);
  await scale(0);
  await world.run(5_000);
  for (const { images } of world.nodes) images.clear();
  await scale(1);
  expect(await builds(40_000)).toBe("");
  const causes = world.live.flatMap((node) =>
    agent(node)
      .cohorts()
      .flatMap(({ state }) => state?.history ?? []),
  );
  expect(causes.map(({ cause }) => cause).join("\n")).toContain(
    "the registry no longer has the web of this version",
  );
});

test("nodes that loaded different archives under one image name each run their own", async () => {
  await fleet(2);
  for (const [at, node] of world.nodes.entries()) {
    pushBuild(world, "web", at + 1);
    await pull(node);
    for (const [name, image] of node.images) node.images.set(name, { ...image, origin: "node" });
  }
  world.registry.isReachable = false;
  await declare(1);
  await world.run(5_000);
  await scale(2);
  expect(await builds(40_000)).toBe("12");
});

test("a restored deployment runs the image that its backup names", async () => {
  await fleet(1);
  const digest = defined(world.registry.digestOf("web"), "a digest");
  pushBuild(world, "web", 2);
  const spec = { ...key, replicas: 2, template: templateOf("web", 0) };
  const pins = [{ image: "web", digest, origin: "registry" } as const];
  await world.settle(agent().deployments.restore({ epoch: 1, spec, pins }), 5_000);
  expect(await builds(5_000)).toBe("11");
});
