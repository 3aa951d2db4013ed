/** Images that are loaded for the fleet: their copies, their pins, and their removal. */
import { afterEach, expect, test } from "bun:test";
import { memoryArchive } from "../../src/adapters/images/memory-image-store.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { ContainerTemplate, DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { errorMessage } from "../../src/model/error-message.ts";
import { loadsPerTag } from "../../src/node/images/loaded/load-index.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { ImageUse } from "../../src/ports/image-store.ts";
import { seeds } from "../../test/rounds.ts";
import { pushBuild } from "../workloads/moving-tags.ts";
import { lanLink, World, type Doubles, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
let world: World;
let requests = 0;
/** The images in use, by node name. */
const uses = new Map<string, () => ImageUse>();
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

/** Boots a fleet whose registry has build 0 of `web`. */
async function fleet(
  nodes: number,
  prepare: (node: SimulatedNode) => void = () => {},
  seed = 1,
): Promise<void> {
  world = new World({
    seed,
    nodes,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    recoverAfterMs: 3_000,
    doubles: {
      images(store, { name }) {
        const protect = store.protect.bind(store);
        store.protect = (use) => {
          uses.set(name, use);
          protect(use);
        };
        return store;
      },
    },
  });
  pushBuild(world, "web", 0);
  for (const node of world.nodes) prepare(node);
  await world.boot();
}

const agent = (node = world.live[0]) => defined(node?.agent, "an agent");
const write = () => ({ requestId: `r${++requests}` });
const done = async <T>(work: Promise<T>): Promise<T> =>
  defined(await world.settle(work, 60_000), "a response");
const accepted = async (work: Promise<{ readonly ok: boolean }>) =>
  expect(await done(work)).toMatchObject({ ok: true });
const restart = (node?: SimulatedNode) => accepted(agent(node).deployments.restart(key, write()));
const undo = () => accepted(agent().deployments.steer(key, { kind: "undo" }, write()));
const scale = (replicas: number) => accepted(agent().deployments.scale(key, replicas, write()));
const namesOf = (nodes: readonly SimulatedNode[]) => nodes.map(({ name }) => name);
const history = () =>
  JSON.stringify(
    world.live.map((node) =>
      agent(node)
        .cohorts()
        .map(({ state }) => state?.history),
    ),
  );
const newMethods = () =>
  world.nodes.flatMap(({ traffic }) => [...traffic.methods]).filter((name) => name.includes("loaded"));

async function load(node: SimulatedNode, build: number, local = false, architecture?: string) {
  const config = {
    entrypoint: ["/web"],
    command: [],
    workingDirectory: "/",
    user: "",
    env: [`BUILD=${build}`],
  };
  const events = agent(node).images.load(memoryArchive([{ reference: "web", config, architecture }]), {
    local,
  });
  const last = (await done(Array.fromAsync(events))).at(-1);
  return defined(last?.kind === "done" ? last.distribution : undefined, "the image's distribution");
}

function declare(
  replicas: number,
  container: Partial<ContainerTemplate> = {},
  more: Partial<DeploymentSpec> = {},
) {
  const spec = { ...key, replicas, template: singleContainer({ image: "web", ...container }), ...more };
  return accepted(agent(world.live.at(-1)).deployments.declare(spec, { ...write(), createOnly: false }));
}

/** Lets the fleet converge, and returns the build numbers of the running containers, in node order. */
async function builds(): Promise<string> {
  await world.run(60_000);
  return world.live
    .flatMap(({ machine }) => machine.all())
    .filter(({ status }) => status.phase === "running")
    .map(({ spec }) => spec.env.find((line) => line.startsWith("BUILD="))?.slice(6))
    .join("");
}

function having(build: number): readonly SimulatedNode[] {
  return world.live.filter(({ images }) =>
    images.values().some(({ config }) => config.env.includes(`BUILD=${build}`)),
  );
}

async function pruneAll(): Promise<void> {
  for (const node of world.live) await done(agent(node).images.prune({ all: true }));
}

test.each(["missing", "never", "always"] as const)(
  "with pull: %s, every node runs a loaded image after the loading node has died",
  async (pull) => {
    await fleet(5);
    expect(await load(world.node(1), 1)).toEqual({ isLocal: false, nodes: namesOf(having(1)), warnings: [] });
    expect(having(1)).toHaveLength(3);
    world.destroy(world.node(1));
    await world.run(3_000);
    world.registry.isReachable = pull !== "always";
    await declare(4, { pull });
    expect(await builds()).toBe("1111");
    expect(having(1)).toHaveLength(4);
  },
);

test.each<{ slow: string[]; limitMs: number }>([
  { slow: ["n3"], limitMs: 2_000 },
  { slow: ["n2", "n3"], limitMs: 6_000 },
])(
  "a build does not wait for the slow machines $slow, which get their copies later",
  async ({ slow, limitMs }) => {
    const line = Promise.withResolvers<void>();
    const images: Doubles["images"] = (store, { name }) => {
      const ensure = store.ensure.bind(store);
      if (slow.includes(name)) store.ensure = (...args) => line.promise.then(() => ensure(...args));
      return store;
    };
    world = new World({
      seed: 1,
      nodes: 3,
      link: lanLink,
      runtimeFailures: 0,
      log: logDefaults,
      doubles: { images },
    });
    await world.boot();
    const config = { entrypoint: ["/web"], command: [], workingDirectory: "/", user: "", env: [] };
    const loading = agent().images.load(memoryArchive([{ reference: "web", config }]), {
      build: true,
      namespace: "default",
    });
    const events = await world.settle(Array.fromAsync(loading), limitMs);
    const nodes = namesOf(world.nodes).filter((name) => !slow.includes(name));
    expect(events?.slice(-2)).toMatchObject([
      { progress: { stage: "copying", nodes: slow } },
      { distribution: { nodes, warnings: slow.map(() => expect.stringContaining("has no copy yet")) } },
    ]);
    expect(await done(agent().images.loaded())).toMatchObject([{ nodes }]);
    await world.run(30_000);
    line.resolve();
    await world.run(3_000);
    expect(await done(agent().images.loaded())).toMatchObject([{ nodes: namesOf(world.nodes) }]);
  },
);

test("a fleet without loads makes no calls about loaded images", async () => {
  await fleet(3);
  await done(Array.fromAsync(agent().images.pull("web", { pull: "always" })));
  await declare(3, { pull: "never" });
  expect(await builds()).toBe("000");
  expect(newMethods()).toEqual([]);
});

test("a node that has just joined resolves the tag, its ports and its digest", async () => {
  await fleet(3);
  await load(world.node(1), 1);
  await world.run(3_000);
  world.registry.isReachable = false;
  world.registry.exposedPorts.set("web", ["80/tcp"]);
  const late = world.addNode();
  await world.settle(world.startAgent(late), 5_000);
  await world.run(200);
  expect(await done(agent(late).images.summary("web"))).toEqual({ exposedPorts: ["80/tcp"], volumes: [] });
  expect(having(1)).not.toContain(late);
  await declare(4, { image: `web@${world.node(1).images.get("web")?.digest}` });
  expect(await builds()).toBe("1111");
  expect(having(1)).toContain(late);
});

test("a later load wins despite a slow clock, and takes effect with the next version", async () => {
  await fleet(5, (node) => void (node.skewMs = node.index === 1 ? 3_600_000 : 0));
  await load(world.node(1), 1);
  await declare(2);
  expect(await builds()).toBe("11");
  await load(world.node(2), 2);
  await scale(5);
  expect(await builds()).toBe("11111");
  await restart(world.node(3));
  expect(await builds()).toBe("22222");
  await pruneAll();
  await undo();
  expect(await builds()).toBe("11111");
});

test("a replaced image that a deployment runs survives pruning and the death of its replica's node", async () => {
  await fleet(7);
  await load(world.node(1), 1);
  await declare(1);
  await load(world.node(1), 2);
  expect(await builds()).toBe("1");
  await pruneAll();
  expect(having(2)).toHaveLength(3);
  world.destroy(defined(world.running()[0], "a replica").node);
  expect(await builds()).toBe("1");
});

test("a version whose image is lost reports that, and starts when the image is loaded again", async () => {
  await fleet(5);
  await load(world.node(1), 1);
  for (const node of having(1)) world.destroy(node);
  await world.run(20_000);
  await declare(1);
  expect(await builds()).toBe("");
  expect(history()).toContain("no reachable machine has the loaded image web");
  expect(await done(agent().images.loaded())).toMatchObject([{ nodes: [] }]);
  await load(defined(world.live[0], "a node"), 1);
  expect(await builds()).toBe("1");
});

test("a deployment that waits for a missing image starts when the image is loaded", async () => {
  await fleet(4);
  world.registry.isReachable = false;
  await declare(4);
  expect(await builds()).toBe("");
  await load(world.node(1), 1);
  expect(await builds()).toBe("1111");
});

test("the secondary of a replicated volume fetches the image before a failover", async () => {
  await fleet(5);
  await load(world.node(1), 1);
  const on = having(1).map(({ name }) => `node!=${name}`);
  const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false } as const];
  const template = singleContainer({ image: "web", mounts }, { copies: 2 });
  await declare(1, {}, { template, storageBytes: 64 * 1024 * 1024, place: { on } });
  expect(await builds()).toBe("1");
  expect(having(1)).toHaveLength(5);
});

test("holders that die or leave are replaced", async () => {
  await fleet(7);
  await load(world.node(1), 1);
  for (const [at, node] of having(1).entries()) {
    if (at === 0) world.leave(node);
    else world.destroy(node);
    await world.run(30_000);
    expect(having(1)).toHaveLength(3);
  }
  expect(await done(agent().images.loaded())).toMatchObject([{ nodes: namesOf(having(1)) }]);
});

test.each([0, 1_500])("the image survives when its holders leave %i ms apart", async (gapMs) => {
  await fleet(5);
  await load(world.node(1), 1);
  for (const node of having(1)) {
    world.leave(node);
    await world.run(gapMs);
  }
  await world.run(30_000);
  expect(world.live).toHaveLength(2);
  expect(having(1)).toHaveLength(2);
});

test("each architecture runs its own build, also after a rollback", async () => {
  await fleet(4, (node) => void (node.architecture = node.index > 2 ? "arm64" : "amd64"));
  await load(world.node(1), 1);
  expect(await load(world.node(3), 2)).toMatchObject({ nodes: ["n3", "n4"], warnings: [] });
  await declare(4, {}, { place: { perNode: 1 } });
  expect(await builds()).toBe("1122");
  await load(world.node(4), 4);
  await load(world.node(2), 3);
  await restart();
  expect(await builds()).toBe("3344");
  await pruneAll();
  await undo();
  expect(await builds()).toBe("1122");
});

test("a member of the image's architecture loads it, and a repeated load keeps the pin", async () => {
  await fleet(4, (node) => void (node.architecture = node.index > 2 ? "arm64" : "amd64"));
  const loadBoth = async () => {
    await load(world.node(1), 1, false, "amd64");
    expect(await load(world.node(1), 2, false, "arm64")).toMatchObject({ nodes: ["n3", "n4"], warnings: [] });
    return (await done(agent().images.loaded())).map(({ pinDigest }) => pinDigest);
  };
  expect(await loadBoth()).toEqual(await loadBoth());
  await declare(4, {}, { place: { perNode: 1 } });
  expect(await builds()).toBe("1122");
  world.powerOff(world.node(3));
  expect(await load(world.node(1), 3, false, "arm64")).toMatchObject({ nodes: ["n4"] });
});

test.each([
  ["no member has the architecture", { architecture: "amd64" }, "no other running machine"],
  [
    "the member refuses it",
    { policy: { refuseImages: ["web"], refuseNamespaces: [], refuseAccess: [] } },
    "n2: its policy",
  ],
])("an image of another architecture is refused if %s", async (_case, settings, reason) => {
  await fleet(
    2,
    (node) => void (node.index === 2 && Object.assign(node, { architecture: "arm64" }, settings)),
  );
  const config = world.registry.pull("web");
  const events = agent().images.load(
    memoryArchive([{ reference: "web", config, architecture: "arm64" }]),
    {},
  );
  expect(await done(Array.fromAsync(events).catch(JSON.stringify))).toContain(reason);
  expect(having(0)).toEqual([]);
});

test("with pull: always, the registry's image takes precedence over a loaded one", async () => {
  await fleet(3);
  await load(world.node(1), 1);
  await declare(3, { pull: "always" });
  expect(await builds()).toBe("000");
});

test("old builds of a tag are deleted, except those of a deployment's current and earlier versions", async () => {
  await fleet(7);
  await load(world.node(1), 1);
  await declare(1);
  expect(await builds()).toBe("1");
  await load(world.node(1), 2);
  await restart();
  for (let build = 3; build <= 3 * loadsPerTag; build += 1) await load(world.node(1), build);
  await scale(7);
  expect(await builds()).toBe("2222222");
  expect(Math.max(...world.live.map(({ images }) => images.size))).toBe(loadsPerTag + 2);
  await undo();
  expect(await builds()).toBe("1111111");
});

test("a script can load and remove an image on each machine in turn", async () => {
  await fleet(4);
  for (const node of world.live) expect((await load(node, 1)).nodes).toContain(node.name);
  const removed: string[] = [];
  for (const node of world.live) removed.push(...(await done(agent(node).images.remove("web"))).images);
  expect([removed, having(1)]).toEqual([["web"], []]);
});

test("an image for one architecture runs on the fitting node, and the other nodes give the reason", async () => {
  await fleet(5, (node) => void (node.architecture = node.index > 1 ? "arm64" : "amd64"));
  expect((await load(world.node(1), 1)).warnings).toEqual([
    expect.stringContaining("arm64 machines cannot run"),
  ]);
  await declare(3);
  expect(await builds()).toBe("111");
  expect(namesOf(having(1))).toEqual(["n1"]);
  expect(history()).toContain("web was loaded for amd64, but this machine is arm64");
});

test("a node that refuses the image gets no copy, and the load says so", async () => {
  const policy = { refuseImages: ["web"], refuseNamespaces: [], refuseAccess: [] };
  await fleet(3, (node) => void (node.index === 2 && (node.policy = policy)));
  expect(await load(world.node(1), 1)).toMatchObject({
    nodes: ["n1", "n3"],
    warnings: ["n2 has no copy: its policy takes no image web"],
  });
});

test("a local load overrides the fleet's image on its node until the next load", async () => {
  await fleet(3);
  await load(world.node(1), 1);
  await load(world.node(3), 2, true);
  await declare(3, {}, { place: { perNode: 1 } });
  expect(await builds()).toBe("112");
  await load(world.node(1), 3);
  await restart(world.node(3));
  expect(await builds()).toBe("333");
});

test("after a removal, a node that was off pulls the registry's image too", async () => {
  await fleet(3);
  await load(world.node(1), 1);
  world.powerOff(world.node(3));
  await world.run(10_000);
  await done(agent().images.remove("web"));
  expect(having(1)).toEqual([]);
  await world.settle(world.startAgent(world.node(3)), 5_000);
  await world.run(3_000);
  await declare(3);
  expect(await builds()).toBe("000");
});

test("a tag in use cannot be removed, and a pull switches its next version to the registry", async () => {
  await fleet(4);
  await load(world.node(1), 1);
  await declare(1);
  expect(await done(agent().images.remove("web").catch(errorMessage))).toContain("in use by default/web");
  await done(Array.fromAsync(agent(world.node(2)).images.pull("web", { pull: "always" })));
  await scale(4);
  expect(await builds()).toBe("1111");
  await restart();
  expect(await builds()).toBe("0000");
});

/** Returns whether a node keeps the build even on a full disk, which ignores `ImageUse.kept`. */
function survivesFullDisk(build: number): boolean {
  return having(build).some((node) => {
    const { digest } = defined(
      node.images.values().find(({ config }) => config.env.includes(`BUILD=${build}`)),
      "the image",
    );
    const use = defined(uses.get(node.name), "the images in use")();
    return [...use.references].some((reference) => reference.endsWith(digest));
  });
}

test("after a pull of its tag, a load that an undo needs survives a full disk and a prune", async () => {
  await fleet(7);
  await load(world.node(1), 1);
  await declare(1);
  expect(await builds()).toBe("1");
  await done(Array.fromAsync(agent().images.pull("web", { pull: "always" })));
  await restart();
  expect(await builds()).toBe("0");
  expect(survivesFullDisk(1)).toBeTrue();
  await load(world.node(1), 2);
  await load(world.node(1), 3);
  await declare(0, {}, { name: "other" });
  await done(agent().images.prune({ all: false, loaded: true }));
  expect(namesOf(having(2))).toEqual([]);
  await undo();
  expect(await builds()).toBe("1");
});

test("holders keep a replaced or withdrawn load, which a release may need, until it is pruned for the fleet", async () => {
  await fleet(4);
  await load(world.node(1), 1);
  await load(world.node(1), 2);
  await done(Array.fromAsync(agent().images.pull("web", { pull: "always" })));
  await world.run(3_000);
  await pruneAll();
  expect([survivesFullDisk(1), survivesFullDisk(2)]).toEqual([true, true]);
  const { digest } = defined(
    having(1)[0]
      ?.images.values()
      .find(({ config }) => config.env.includes("BUILD=1")),
    "the image",
  );
  await done(agent().images.remove(`web@${digest}`));
  expect([having(1).length, having(2).length]).toEqual([0, 3]);
  await world.run(61 * 60_000);
  await done(agent().images.prune({ all: false, loaded: true }));
  expect(having(2)).toEqual([]);
});

test("a prune releases the replaced loads of an architecture that is ahead of another", async () => {
  await fleet(2, (node) => void (node.architecture = node.index > 1 ? "arm64" : "amd64"));
  await load(world.node(2), 1);
  await load(world.node(1), 2);
  await load(world.node(1), 3);
  await declare(2, {}, { place: { perNode: 1 } });
  expect(await builds()).toBe("31");
  expect(survivesFullDisk(2)).toBeTrue();
  await done(agent().images.prune({ all: false, loaded: true }));
  expect(having(2)).toEqual([]);
  await restart();
  expect(await builds()).toBe("31");
});

test("a restored deployment runs the image that is loaded afterwards", async () => {
  await fleet(4);
  world.registry.isReachable = false;
  const spec = { ...key, replicas: 4, template: singleContainer({ image: "web" }) };
  const pins = [{ image: "web", digest: `sha256:${"a".repeat(64)}`, origin: "node" } as const];
  await world.settle(agent().deployments.restore({ epoch: 1, spec, pins }), 5_000);
  await load(world.node(1), 1);
  expect(await builds()).toBe("1111");
});

test.each(seeds(3, 40))("the last load wins after power cuts and partitions (seed %i)", async (seed) => {
  const rng = createRng(seed);
  await fleet(6, (node) => void (node.skewMs = rng.int(600_000)), seed);
  const pick = (nodes: readonly SimulatedNode[]) => defined(nodes[rng.int(nodes.length)], "a node");
  await load(world.node(1), 1);
  await declare(4);
  for (let build = 2; build <= 6; build += 1) {
    const victim = pick(world.live);
    const others = world.live.filter((node) => node !== victim);
    if (rng.int(2) === 0) world.powerOff(victim);
    else for (const { id } of others) world.net.cut(victim.id, id);
    await world.run(rng.int(3_000));
    const { nodes } = await load(pick(others), build);
    expect(nodes).toHaveLength(3);
    expect(namesOf(having(build))).toEqual(expect.arrayContaining([...nodes]));
    await pruneAll();
    world.net.healAll();
    if (victim.agent === undefined) await world.settle(world.startAgent(victim), 5_000);
    await world.run(20_000);
  }
  await restart(pick(world.live));
  expect(await builds()).toBe("6666");
});
