/** Builds of `apply --build`: which deployments run them, and when the fleet removes them. */
import { afterEach, expect, test } from "bun:test";
import { memoryArchive } from "../../src/adapters/images/memory-image-store.ts";
import type { DeclareOptions } from "../../src/api/deployments.ts";
import { versionsMax } from "../../src/core/cohort/versions/versions.ts";
import { defined } from "../../src/model/assert.ts";
import type { ContainerTemplate, DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { undeclaredVersion } from "../../src/model/deployment/update-order.ts";
import { errorMessage } from "../../src/model/error-message.ts";
import { oldestProtocol, protocolVersions } from "../../src/model/fleet/protocol.ts";
import { pinnedReference, type Pin } from "../../src/model/images/pin.ts";
import { loadsPerTag } from "../../src/node/images/loaded/load-index.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pushBuild } from "../workloads/moving-tags.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "shop", name: "web" };
let world: World;
let requests = 0;
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

/** Boots a fleet whose registry has build 0 of `web`. */
async function fleet(nodes: number, { hasOld = false } = {}): Promise<void> {
  world = new World({ seed: 1, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  pushBuild(world, "web", 0);
  if (hasOld) world.node(nodes).protocolVersions = [oldestProtocol, oldestProtocol];
  await world.boot();
}

const agent = (node = world.live[0]) => defined(node?.agent, "an agent");
const write = () => ({ requestId: `r${++requests}` });
const done = async <T>(work: Promise<T>): Promise<T> =>
  defined(await world.settle(work, 60_000), "a response");
const accepted = async (work: Promise<{ readonly ok: boolean }>) =>
  expect(await done(work)).toMatchObject({ ok: true });
const restart = () => accepted(agent().deployments.restart(key, write()));
const undo = () => accepted(agent().deployments.steer(key, { kind: "undo" }, write()));
const prune = async () => (await done(agent().images.prune({ all: false, loaded: true }))).images;
const setSecret = (content: string) =>
  accepted(agent().configs.set({ ...key, kind: "secret" }, { content, again: false }, write()));
const withSecret: Partial<ContainerTemplate> = { files: [{ path: "/key", mode: 0o400, from: "web" }] };

async function load(
  number: number,
  { image = "web", build = true, namespace = "shop", local = false } = {},
): Promise<Pin> {
  const config = { ...world.registry.pull("web"), env: [`BUILD=${number}`] };
  const events = agent().images.load(memoryArchive([{ reference: image, config }]), {
    build,
    namespace,
    local,
  });
  const last = (await done(Array.fromAsync(events))).findLast((event) => event.kind === "done");
  return { image, digest: defined(last, "the loaded image").image.digest, origin: "node" };
}

function declare(
  container: Partial<ContainerTemplate>,
  options: Partial<DeclareOptions> = {},
  more: Partial<DeploymentSpec> = {},
) {
  const spec = { ...key, replicas: 1, template: singleContainer({ image: "web", ...container }), ...more };
  return accepted(agent().deployments.declare(spec, { ...write(), createOnly: false, ...options }));
}

/** Lets the fleet converge, and returns the build numbers of the running containers. */
async function builds(): Promise<string> {
  await world.run(30_000);
  return world.live
    .flatMap(({ machine }) => machine.all())
    .filter(({ status }) => status.phase === "running")
    .map(({ spec }) => spec.env.find((line) => line.startsWith("BUILD="))?.slice(6))
    .join();
}

const having = (pin: Pin) =>
  world.live.filter(({ images }) => images.values().some(({ digest }) => digest === pin.digest));

test.each([
  ["a restart", restart],
  ["a changed spec", () => declare({ command: ["again"] })],
  ["a new secret", () => setSecret("second")],
  ["a repeated run", () => declare(withSecret, { runsAgain: true })],
])("a deployment keeps its build through %s", async (_change, change) => {
  await fleet(1);
  await setSecret("first");
  await load(1, { build: false });
  await declare(withSecret, { pins: [await load(2)] });
  expect(await builds()).toBe("2");
  await load(3);
  await change();
  expect(await builds()).toBe("2");
  expect(await done(agent().deployments.inspect(key))).toMatchObject({
    value: { rollout: { former: [{}] } },
  });
});

test.each(["missing", "always"] as const)(
  "with pull: %s, a build never stands in for the registry's image",
  async (pull) => {
    await fleet(1);
    await declare({ pull }, {}, { replicas: 0 });
    await load(1);
    world.registry.isReachable = false;
    await accepted(agent().deployments.scale(key, 1, write()));
    expect(await builds()).toBe("");
    world.registry.isReachable = true;
    await restart();
    // The failed pulls are retried after a backoff.
    await world.run(60_000);
    expect(await builds()).toBe("0");
  },
);

test("a restart takes an image load despite a later build, a new secret and a prune", async () => {
  await fleet(1);
  await setSecret("first");
  await declare(withSecret, { pins: [await load(1)] });
  await load(2, { build: false });
  await load(3);
  await setSecret("second");
  expect(await builds()).toBe("1");
  await prune();
  await restart();
  expect(await builds()).toBe("2");
});

test("a former build survives pruning and the loss of a machine, and stays after the rollback", async () => {
  await fleet(5);
  const first = await load(1);
  await declare({}, { pins: [first] });
  expect(await builds()).toBe("1");
  await declare({}, { pins: [await load(2)] });
  expect(await builds()).toBe("2");
  for (const node of world.live) await done(agent(node).images.prune({ all: true, loaded: true }));
  expect(having(first).length).toBeGreaterThanOrEqual(3);
  world.destroy(defined(having(first)[0], "a node"));
  await world.run(20_000);
  await undo();
  await restart();
  expect(await builds()).toBe("1");
});

test("a prune removes the builds that have left the history from all nodes, and keeps a new load", async () => {
  await fleet(2);
  const pins: Pin[] = [];
  for (let number = 1; number <= versionsMax + 3; number += 1) {
    const image = `web:${number}`;
    pins.push(await load(number, { image }));
    await declare({ image });
    expect(await builds()).toBe(String(number));
  }
  pins.push(await load(99, { image: "web:undeployed" }));
  expect(await prune()).toEqual(["web:2", "web:1"]);
  expect(pins.filter((pin) => having(pin).length > 0)).toEqual(pins.slice(2));
  world.skip(3_600_000);
  await world.run(30_000);
  expect(await prune()).toEqual(["web:undeployed"]);
});

test("a prune keeps an undeployed load for an hour, whatever the clocks show", async () => {
  await fleet(1);
  const yearMs = 365 * 86_400_000;
  await load(1, { image: "web:1" });
  world.node(1).skewMs = yearMs;
  await load(2, { image: "web:2" });
  expect(await prune()).toEqual([]);
  world.node(1).skewMs = 0;
  world.skip(3_600_000);
  await world.run(30_000);
  expect(await prune()).toEqual(["web:2", "web:1"]);
});

test("a removal does not remove a later load of the same image on the other side of a partition", async () => {
  await fleet(2);
  await load(1, { build: false });
  await world.run(5_000);
  world.net.cut(world.node(1).id, world.node(2).id);
  world.net.cut(world.node(2).id, world.node(1).id);
  await world.run(30_000);
  await done(agent(world.node(2)).images.remove("web"));
  await load(1, { build: false });
  world.net.healAll();
  await world.run(120_000);
  await declare({});
  expect(await builds()).toBe("1");
});

test("a new secret reaches a deployment that was rolled back to a removed secret with a future time", async () => {
  await fleet(1);
  world.node(1).skewMs = 365 * 86_400_000;
  await setSecret("first");
  world.node(1).skewMs = 0;
  for (const container of [withSecret, {}]) {
    await declare(container);
    await builds();
  }
  await accepted(agent().configs.remove({ ...key, kind: "secret" }, write()));
  await undo();
  await builds();
  const [before] = world.running();
  await setSecret("second");
  await builds();
  expect(world.running()).toHaveLength(1);
  expect(world.running()).not.toEqual([before]);
});

test("a prune keeps the builds of a held update and of a former sidecar", async () => {
  await fleet(1);
  const [unused, sidecar, held, running] = [await load(1), await load(2), await load(3), await load(4)];
  const template = singleContainer({ image: "web" });
  const main = defined(template.containers[0], "the main container");
  const second = { ...main, name: "sidecar", image: pinnedReference(sidecar) };
  await declare({}, {}, { template: { ...template, containers: [main, second] } });
  expect(await builds()).toBe("4,2");
  await declare({});
  expect(await builds()).toBe("4");
  const afterVersions = { "shop/migrate": undeclaredVersion };
  await declare({}, { pins: [held], afterVersions }, { after: { "shop/migrate": "ended" } });
  expect(await prune()).toEqual([pinnedReference(unused)]);
  expect([unused, sidecar, held, running].map((pin) => having(pin).length)).toEqual([0, 1, 1, 1]);
});

test("a prune is refused while a deployment has no leader", async () => {
  await fleet(3);
  const unused = await load(1);
  await declare({}, { pins: [await load(2)] });
  await world.run(5_000);
  for (const node of world.live.slice(1)) world.powerOff(node);
  await world.run(5_000);
  expect(await done(agent().images.prune({ all: true, loaded: true }).catch(errorMessage))).toContain(
    "shop/web",
  );
  expect(having(unused)).toHaveLength(1);
});

test("a replaced build can be removed by its digest, unless a deployment runs it", async () => {
  await fleet(2);
  const [first, second] = [await load(1), await load(2)];
  const remove = () => done(agent().images.remove(pinnedReference(first)).catch(errorMessage));
  await declare({}, { pins: [first] });
  expect(await builds()).toBe("1");
  expect(await remove()).toContain("in use");
  await declare({}, { pins: [second] });
  expect(await builds()).toBe("2");
  await remove();
  expect([await builds(), having(first).length]).toEqual(["2", 0]);
});

const staging = { namespace: "staging" };

test.each([
  ["its tag", () => declare({ pull: "never" })],
  ["a pin", (pin: Pin) => declare({}, { pins: [pin] })],
  ["its digest", (pin: Pin) => declare({ image: pinnedReference(pin) })],
])("a namespace cannot run another one's load by %s, on any machine", async (_, deploy) => {
  await fleet(4);
  const pin = await load(1, { build: false, ...staging });
  world.registry.isReachable = false;
  await deploy(pin);
  await accepted(agent().deployments.scale(key, 4, write()));
  expect(await builds()).toBe("");
  expect(JSON.stringify(await done(agent().deployments.inspect(key)))).toContain("image load -n shop -");
  world.registry.isReachable = true;
  await load(1, { build: false });
  world.registry.isReachable = false;
  await world.run(60_000);
  expect(await builds()).toBe("1,1,1,1");
});

test("a local load serves only its namespace, and does not hide another one's load", async () => {
  await fleet(1);
  await load(1, { build: false });
  await load(2, { build: false, local: true, ...staging });
  await declare({});
  await declare({}, {}, staging);
  await declare({}, {}, { namespace: "third" });
  expect((await builds()).split(",").toSorted()).toEqual(["0", "1", "2"]);
});

test("a shared image that was removed, and loaded again for one namespace, is no longer shared", async () => {
  await fleet(2);
  const pin = await load(1, { build: false, namespace: "*" });
  await done(agent().images.remove("web"));
  await load(1, { build: false, ...staging });
  await declare({}, { pins: [pin] });
  expect(await builds()).toBe("0");
});

test("other namespaces' builds neither displace a load nor survive a prune because of it", async () => {
  await fleet(1);
  await load(1, { build: false });
  for (let number = 2; number < loadsPerTag + 4; number += 1) await load(number, staging);
  await declare({});
  expect(await builds()).toBe("1");
  world.skip(3_600_000);
  await world.run(30_000);
  await prune();
  expect(await done(agent().images.loaded())).toMatchObject([{ namespaces: ["shop"], loads: [{}] }]);
  await restart();
  expect(await builds()).toBe("1");
});

const owners = async () =>
  (await done(agent().images.loaded())).map(({ reference, namespaces }) => [reference, namespaces]);

async function upgradeLast(): Promise<void> {
  world.killAgent(world.node(3));
  world.node(3).protocolVersions = protocolVersions;
  await world.startAgent(world.node(3));
  await world.run(30_000);
}

test("after the last machine's upgrade, a load belongs to the namespaces that use it", async () => {
  await fleet(3, { hasOld: true });
  await load(9, { image: "unused" });
  await declare({}, { pins: [await load(1)] });
  await declare({}, { pins: [await load(2)] }, staging);
  expect([(await builds()).length, await owners()]).toEqual([
    3,
    [
      ["web", undefined],
      ["unused", undefined],
    ],
  ]);
  await upgradeLast();
  expect(await owners()).toEqual([
    ["web", ["staging"]],
    ["web", ["shop"]],
    ["unused", []],
  ]);
  await declare({}, {}, { namespace: "third" });
  await accepted(agent().deployments.scale(key, 3, write()));
  expect((await builds()).split(",").toSorted()).toEqual(["0", "1", "1", "1", "2"]);
});

test.each(["registry", "node"] as const)(
  "a load that stands in for a pinned image from a %s still does after the upgrade",
  async (origin) => {
    await fleet(3, { hasOld: true });
    await load(1, { build: false, namespace: "default" });
    world.registry.isReachable = false;
    await declare({}, { pins: [{ image: "web", digest: `sha256:${"0".repeat(64)}`, origin }] });
    expect(await builds()).toBe("1");
    await upgradeLast();
    await accepted(agent().deployments.scale(key, 3, write()));
    expect(await builds()).toBe("1,1,1");
  },
);

test("a stopped deployment and a former version keep their builds after the upgrade", async () => {
  await fleet(3, { hasOld: true });
  await declare({}, { pins: [await load(1)] });
  expect(await builds()).toBe("1");
  await declare({}, { pins: [await load(2)] });
  expect(await builds()).toBe("2");
  await accepted(agent().deployments.scale(key, 0, write()));
  await upgradeLast();
  expect(await done(agent().images.loaded())).toMatchObject([
    { loads: [{ namespaces: ["shop"] }, { namespaces: ["shop"] }] },
  ]);
  await accepted(agent().deployments.scale(key, 3, write()));
  expect(await builds()).toBe("2,2,2");
  await undo();
  await world.run(60_000);
  expect(await builds()).toBe("1,1,1");
});

test("a backup add-on keeps its loaded restic image after the upgrade", async () => {
  await fleet(3, { hasOld: true });
  for (const [at, image] of ["restic/restic:0.20.0", "own:1"].entries())
    await load(at, { image, build: false, namespace: "default" });
  const addOn = (...command: string[]) => ({
    replicas: 0,
    template: singleContainer({ image: "web", command }, { labels: { "muster.program": "backup" } }),
  });
  await declare({}, {}, addOn());
  await declare({}, {}, { ...addOn("restic-image=own:1"), ...staging });
  await upgradeLast();
  expect(await owners()).toEqual([
    ["own:1", ["staging"]],
    ["restic/restic:0.20.0", ["shop"]],
  ]);
});

test("a machine that has lost the record, as in a restore, runs its builds only in their namespace", async () => {
  await fleet(2);
  const pin = await load(1);
  const disks = world.live.map(({ images }) => new Map(images));
  await world.close();
  for (const disk of disks) {
    await fleet(1);
    for (const [reference, image] of disk) world.node(1).images.set(reference, image);
    await declare({}, { pins: [pin] });
    await declare({}, { pins: [pin] }, staging);
    expect((await builds()).split(",").toSorted()).toEqual(["0", "1"]);
    if (disk !== disks.at(-1)) await world.close();
  }
});

test("a build without a namespace is refused before it is loaded", async () => {
  await fleet(1);
  const archive = memoryArchive([{ reference: "web", config: world.registry.pull("web") }]);
  const loading = Array.fromAsync(agent().images.load(archive, { build: true })).catch(errorMessage);
  expect([await done(loading), world.node(1).images.size]).toEqual([
    expect.stringContaining("names none"),
    0,
  ]);
});
