/** Standby copies of images: a failover needs no registry. */
import { afterEach, expect, test } from "bun:test";
import { memoryArchive } from "../../src/adapters/images/memory-image-store.ts";
import { defined } from "../../src/model/assert.ts";
import { muster } from "../storage/command-line.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { pushBuild } from "../workloads/moving-tags.ts";
import type { Doubles, SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

const calmMs = 8_000;
const policy = { refuseImages: ["web*"], refuseNamespaces: [], refuseAccess: [] };

async function run(words: string, input?: string): Promise<void> {
  const { code, errors } = await muster(words, input);
  expect(code, errors).toBe(0);
  await world.run(calmMs);
}

const apply = (fields = "") => run("apply -f -", `{name: web, image: web, ${fields}}`);
const runner = () => defined(world.running()[0], "a replica").node;
const named = (name = "") => world.node(Number(name.slice(1)));
const others = () => world.live.filter((node) => node !== runner());
const withImage = () => world.live.flatMap(({ name, images }) => (images.size > 0 ? name : []));

async function copies() {
  const response = await world.settle(
    agent().deployments.inspect({ namespace: "default", name: "web" }),
    5_000,
  );
  return defined(response?.ok === true ? response.value : undefined, "the deployment").imageCopies;
}

async function standby(): Promise<SimulatedNode> {
  const { nodes, state } = defined(await copies(), "copies");
  expect([state, nodes.length]).toEqual(["ready", 1]);
  return named(nodes[0]);
}

async function restart(node: SimulatedNode, settings: Partial<SimulatedNode> = {}): Promise<void> {
  await world.settle(world.stopForRestart(node), 10_000);
  await world.startAgent(Object.assign(node, settings));
  await world.run(2_000);
}

/** Returns the node that takes over. */
async function failOver(limitMs = 5_000): Promise<SimulatedNode> {
  world.registry.isReachable = false;
  world.powerOff(runner());
  expect(await world.until(() => world.running().length > 0, limitMs)).toBe(true);
  return runner();
}

test.each([
  [3, undefined],
  [9, undefined],
  [14, 6],
])("among %d nodes, a failover goes to the only node with a copy", async (nodes, viewSize) => {
  await bootWorld({ seed: 1, nodes, viewSize, recoverAfterMs: 3_000 });
  await world.run(viewSize === undefined ? 0 : 10_000);
  await apply();
  const [first, next] = [runner(), await standby()];
  expect(withImage()).toEqual([first, next].toSorted((a, b) => a.index - b.index).map(({ name }) => name));
  expect((await failOver()).name).toBe(next.name);
  // The registry stays off, so the next copy comes from the replica's node.
  await world.run(20_000);
  expect(withImage()).toContain((await standby()).name);
});

test("a failover prefers the copy to a node with fewer replicas", async () => {
  await bootWorld({ seed: 2, nodes: 3 });
  await apply();
  const next = await standby();
  await run(
    "apply -f -",
    `{name: other, image: job, entrypoint: [/web], replicas: 2, place: {on: [node=${next.name}]}}`,
  );
  const at = (name: string) => world.running().find(({ deployment }) => deployment.endsWith(name))?.node;
  world.powerOff(defined(at("web"), "the replica"));
  expect(await world.until(() => at("web") !== undefined, 5_000)).toBe(true);
  expect(at("web")?.name).toBe(next.name);
});

test("a node without a copy takes over, and fetches the image from the node that has no room", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await apply("resources: {memory: 600Mi}");
  const full = await standby();
  const filler = `{name: filler, image: job, entrypoint: [/web], resources: {memory: 600Mi}, place: {on: [node=${full.name}]}}`;
  const lost = runner();
  await muster("apply -f - --wait", filler);
  world.registry.isReachable = false;
  world.powerOff(lost);
  const isElsewhere = () => world.running().some(({ node }) => node !== full);
  expect(await world.until(isElsewhere, 5_000)).toBe(true);
});

test("the copy follows an update, a drain and the loss of its node", async () => {
  await bootWorld({ seed: 1, nodes: 5 });
  await apply();
  pushBuild(world, "web:2", 2);
  await run("apply -f - --wait", "{name: web, image: 'web:2'}");
  world.registry.isReachable = false;
  const drained = await standby();
  await run(`node drain ${drained.name}`);
  const lost = await standby();
  world.powerOff(lost);
  await world.run(calmMs);
  const last = await standby();
  expect(new Set([drained, lost, last]).size).toBe(3);
  expect([...last.images.values()].map(({ digest }) => digest)).toContain(
    world.registry.digestOf("web:2") ?? "",
  );
  expect((await failOver()).name).toBe(last.name);
});

test("a drain moves the replica to a new node after the registry has gone", async () => {
  await bootWorld({ seed: 1, nodes: 1 });
  await apply();
  world.registry.isReachable = false;
  await world.startAgent(world.addNode());
  await world.run(1_500);
  await run("node drain n1");
  expect(world.running().map(({ node }) => node.name)).toEqual(["n2"]);
});

test.each([
  ["an init container", () => "image: web, initContainers: [{name: setup, image: job}]"],
  ["pull: always", () => "image: web, pull: always"],
  ["a digest and pull: always", () => `image: "web@${world.registry.digestOf("web")}", pull: always`],
  ["guarantee: exclusive", () => "image: web, guarantee: exclusive"],
])("a service with %s fails over to its copy", async (_, fields) => {
  await bootWorld({ seed: 1, nodes: 3 });
  await run("apply -f - --wait", `{name: web, ${fields()}}`);
  const next = await standby();
  expect((await failOver(20_000)).name).toBe(next.name);
});

test("an image from load --local stays on its node, and the copy is reported as missing", async () => {
  await bootWorld({ seed: 1, nodes: 2 });
  const archive = memoryArchive([{ reference: "mine", config: world.registry.pull("web") }]);
  await world.settle(Array.fromAsync(agent().images.load(archive, { local: true })), 5_000);
  await run("apply -f - --wait", "{name: web, image: mine, place: {prefer: [node=n1]}}");
  expect([(await copies())?.state, withImage()]).toEqual(["missing", ["n1"]]);
});

test("the copy respects constraints, node policies and architectures", async () => {
  await bootWorld({ seed: 1, nodes: 5 });
  world.registry.architectures.set("web", "amd64");
  await restart(world.node(2), { policy });
  await restart(world.node(3), { architecture: "arm64" });
  await apply("place: {on: [node!=n4], prefer: [node=n1]}");
  expect([runner().name, (await standby()).name, withImage()]).toEqual(["n1", "n5", ["n1", "n5"]]);
  await run("node cordon n5");
  expect(await copies()).toMatchObject({ nodes: [], state: "missing" });
  expect((await copies())?.detail).toMatch(/n2: takes no image web/);
  expect((await copies())?.detail).toMatch(/n3: web has no image for linux\/arm64/);
});

test("the copy moves on from a node whose image store fails", async () => {
  const broken = new Set<string>();
  const images: Doubles["images"] = (store, { name }) => {
    const find = store.find.bind(store);
    return Object.assign(store, {
      find: (one: string) => (broken.has(name) ? Promise.reject(new Error("EIO")) : find(one)),
    });
  };
  await bootWorld({ seed: 1, nodes: 4, doubles: { images } });
  await apply("place: {prefer: [node=n1]}");
  const [first, ...rest] = [...new Set([await standby(), ...others()])];
  for (const node of rest.slice(1)) await restart(node, { standbyImages: "off" });
  broken.add(first?.name ?? "");
  await restart(defined(first, "the first standby"));
  await world.run(45_000);
  expect((await standby()).name).toBe(rest[0]?.name ?? "");
});

test("a service that must run beside another has a copy, and follows it without the registry", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await run("apply -f - --wait", "{name: db, image: job, entrypoint: [/web]}");
  await apply("place: {on: [runs=db]}");
  await standby();
  await failOver();
  expect(await world.until(() => world.running().length === 2, 20_000)).toBe(true);
});

test("a removed copy is reported and replaced, and prune keeps a copy until its deployment is deleted", async () => {
  await bootWorld({ seed: 1, nodes: 2 });
  await apply();
  const node = await standby();
  const prune = () => agentOf(node).images.prune({ all: true });
  expect((await prune()).images).toEqual([]);
  await agentOf(node).images.remove([...node.images.keys()].join());
  await world.run(6_000);
  expect(await copies()).toMatchObject({ state: "missing", detail: expect.stringContaining("was removed") });
  await world.run(12_000);
  await standby();
  await run("delete web");
  expect((await prune()).images).toHaveLength(1);
});

test("standbyImages: off keeps copies off a node, also after a copy was made", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await apply();
  const first = await standby();
  await restart(first, { standbyImages: "off" });
  await world.run(calmMs);
  const second = await standby();
  expect(second.name).not.toBe(first.name);
  await restart(second, { standbyImages: "off" });
  await world.run(calmMs);
  expect(await copies()).toEqual({ nodes: [], state: "off" });
});

test.each([
  ["a plain volume", "mounts: [{volume: data, target: /data}]"],
  ["restart: never", "restart: never"],
])("a service with %s gets no copy", async (_, fields) => {
  await bootWorld({ seed: 1, nodes: 3 });
  await apply(fields);
  expect([await copies(), withImage()]).toEqual([undefined, [runner().name]]);
});

test("a scheduled job keeps two copies between its runs", async () => {
  await bootWorld({ seed: 1, nodes: 4 });
  await run("apply -f -", "{name: web, image: job, job: {schedule: '* * * * *'}}");
  await world.run(75_000);
  expect(await copies()).toMatchObject({ state: "ready", nodes: [expect.any(String), expect.any(String)] });
});

test("the user of a replicated volume has its copy on the secondary, even with standbyImages: off", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  for (const node of world.nodes) await restart(node, { standbyImages: "off" });
  await run(
    "apply -f - --wait",
    "{volume: data, copies: 2, storage: 64Mi}\n---\n{name: web, image: web, mounts: [{volume: data, target: /d, shared: true}]}",
  );
  const secondary = await standby();
  world.registry.isReachable = false;
  world.powerOff(runner());
  const isBack = () => world.running().filter(({ node }) => node === secondary).length === 2;
  expect(await world.until(isBack, 30_000)).toBe(true);
});

test("ready copies cause no calls in an idle fleet, and return after an agent restart", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await apply();
  for (const node of others()) await restart(node);
  await world.run(calmMs);
  for (const { traffic } of world.nodes) traffic.methods.clear();
  await world.run(10 * 60_000);
  const methods = world.nodes.flatMap(({ traffic }) => [...traffic.methods]);
  expect(methods.filter((method) => method.startsWith("image."))).toEqual([]);
  expect((await agentOf(await standby()).images.list()).map(({ isInUse }) => isInUse)).toEqual([true]);
});
