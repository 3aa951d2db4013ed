/**
 * Crosses each place where a container can write with each operation that replaces or moves a replica. The replica
 * writes a file, and every later container of the service must have it. An operation may wait or be refused.
 */
import { afterEach, describe, expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import {
  containerResourcesDefault,
  mainContainer,
  singleContainer,
} from "../../src/model/deployment/template.ts";
import { deploymentLabel, replicaLabel } from "../../src/model/container/labels.ts";
import type { SimulatedNode } from "../world/world.ts";
import { muster } from "./command-line.ts";
import { agent, bootWorld, closeWorld, world } from "./harness.ts";
import { oneOffFrom } from "../../src/client/one-off/source-spec.ts";

afterEach(closeWorld);

type Deploy = (release: number) => Promise<void>;

async function must(words: string, input?: string): Promise<void> {
  const { code, errors } = await muster(words, input);
  assert(code === 0, `${words}: ${errors}`);
}

const manifest =
  (fields: string): Deploy =>
  (release) =>
    must("apply -f -", `{name: db, env: {RELEASE: "${release}"}, resources: {cpu: 3}, ${fields}}`);

/** Declares the spec as a program or 0.5.0 does, without a mount for the image's VOLUME. */
const withoutMount: Deploy = async (release) => {
  const resources = { ...containerResourcesDefault, cpuMillis: 3_000 };
  const template = singleContainer({ image: "redis", env: { RELEASE: `${release}` }, resources });
  const spec = { namespace: "default", name: "db", replicas: 1, template };
  const options = { requestId: `declare ${world.clock.now()}`, createOnly: false };
  expect(await world.settle(agent().deployments.declare(spec, options), 20_000)).toMatchObject({ ok: true });
};

const places: Record<string, Deploy> = {
  "a volume": manifest("image: web, mounts: [{volume: data, target: /data}]"),
  "a volume of each replica": manifest(
    "image: web, mounts: [{volume: data, target: /data, perReplica: true}]",
  ),
  "a shared volume": manifest("image: web, mounts: [{volume: data, target: /data, shared: true}]"),
  "a host folder": manifest("image: web, mounts: [/srv/data:/data]"),
  "a host file": manifest("image: web, mounts: [/srv/app.db:/data]"),
  "the image's VOLUME": manifest("image: redis"),
  "a VOLUME that the spec does not mount": withoutMount,
};

const freePlaces: Record<string, Deploy> = {
  "a cache": manifest("image: redis, mounts: [{volume: data, target: /data, cache: true}]"),
  "a tmpfs": manifest("image: redis, mounts: [{tmpfs: 1Mi, target: /data}]"),
  "a read-only folder": manifest("image: web, mounts: [/srv/data:/data:ro]"),
  "a configuration file": manifest("image: web, mounts: [/srv/nginx.conf:/data]"),
  "a socket": manifest("image: web, mounts: [/var/run/docker.sock:/data]"),
  "shared storage and a lease": manifest(
    "image: web, mounts: [{bind: /mnt/nas, target: /data, shared: true}], guarantee: exclusive",
  ),
  "a host folder and start-first": manifest(
    "image: web, mounts: [/mnt/nas:/data], update: {order: start-first}",
  ),
};

const containers = () =>
  world.nodes
    .filter(({ isPowered }) => isPowered)
    .flatMap((node) => [...node.machine.all()].map((container) => ({ node, ...container })))
    .filter(
      ({ spec, status }) => status.phase === "running" && spec.labels[deploymentLabel] === "default/db",
    );

async function running(): Promise<ReturnType<typeof containers>[number]> {
  assert(await world.until(() => containers().length === 1, 120_000), "one replica runs");
  await world.run(15_000);
  return defined(containers()[0], "a replica");
}

async function away(home: SimulatedNode, leave: () => unknown): Promise<void> {
  await leave();
  await world.run(40_000);
  await world.startAgent(home);
}

const operations: Record<string, (home: SimulatedNode, deploy: Deploy) => Promise<unknown>> = {
  "an update": (_, deploy) => deploy(2),
  "an undo": async (_, deploy) => {
    await deploy(2);
    await running();
    await must("rollout undo db");
  },
  "a restart": () => must("restart db"),
  "a stop and a start, with the machine cordoned": async (home) => {
    await must("stop db --wait");
    await must(`node cordon ${home.name}`);
    await must("scale db 1");
  },
  "a drain": (home) => muster(`node drain ${home.name}`),
  "a drain that moves data": (home) => muster(`node drain ${home.name} --move-data`),
  "a move": () => muster("volume move db"),
  "a taint": (home) => must(`node taint ${home.name} reserved`),
  "a preemption": async (home) => {
    const place = `{priority: high, on: [node=${home.name}]}`;
    await muster("apply -f -", `{name: urgent, image: web, resources: {cpu: 3}, place: ${place}}`);
    await world.run(40_000);
    await muster("delete urgent --yes");
  },
  rebalancing: async (home) => {
    await must("apply -f -", `{name: many, image: web, replicas: 8, place: {on: [node=${home.name}]}}`);
    await world.run(200_000);
  },
  "a reboot": (home) => away(home, () => world.settle(world.shutDown(home), 200_000)),
  "a power cut": (home) => away(home, () => world.powerOff(home)),
  "a partition": async (home) => {
    for (const other of world.nodes) if (other !== home) world.net.cut(home.host, other.host);
    await world.run(40_000);
    world.net.healAll();
  },
  "a deletion and a new apply while the machine is off": async (home, deploy) => {
    await must("delete db --yes --wait");
    await away(home, async () => {
      world.powerOff(home);
      await world.run(20_000);
      await deploy(2);
    });
  },
};

async function deployed(deploy: Deploy, nodes = 3): Promise<ReturnType<typeof containers>[number]> {
  await bootWorld({ seed: 5, nodes });
  const config = { entrypoint: ["/redis"], command: [], env: [], workingDirectory: "/", user: "" };
  world.registry.publish("redis", { ...config, volumes: ["/data"] });
  await deploy(1);
  return running();
}

/** Returns the files that a container sees at /data. Every machine has its own, empty folder at a host path. */
function fileLookup(): (container: ReturnType<typeof containers>[number]) => Map<string, string> {
  const folders = new Map<string, Map<string, string>>();
  return ({ node, spec }) => {
    const mount = spec.mounts?.find(({ target }) => target === "/data");
    const source = mount?.kind === "bind" ? mount.source : spec.id;
    return node.volumes.filesAt(source) ?? folders.getOrInsert(`${node.name} ${source}`, new Map());
  };
}

describe.each(Object.entries(places))("a file in %s", (_place, deploy) => {
  // Like `docker compose down`, a deletion ends the tie to a volume that no spec has named.
  const cells = Object.entries(operations).filter(
    ([name]) => deploy !== withoutMount || !/deletion/.test(name),
  );

  test.each(cells)("is still there after %s", async (_operation, operate) => {
    const first = await deployed(deploy);
    const filesOf = fileLookup();
    filesOf(first).set("orders", "1");
    const faults = new Set<string>();
    world.afterEvent = () => {
      const all = containers();
      if (all.length > 1) faults.add("two containers run at once");
      for (const one of all) if (!filesOf(one).has("orders")) faults.add(`no file on ${one.node.name}`);
    };
    await operate(first.node, deploy);
    await world.run(30_000);
    expect(filesOf(await running()).get("orders")).toBe("1");
    expect([...faults]).toEqual([]);
  });

  test("is still there after a recovery from the loss of all voters", async () => {
    const first = await deployed(deploy, 6);
    const filesOf = fileLookup();
    filesOf(first).set("orders", "1");
    const { voters } = JSON.parse((await muster("inspect db --json")).out);
    const lost = world.nodes.filter(
      (node) => node === first.node || JSON.stringify(voters).includes(node.id),
    );
    for (const node of lost) world.powerOff(node);
    await world.run(30_000);
    await must("recover db");
    await world.run(30_000);
    expect(containers()).toEqual([]);
    for (const node of lost) await world.startAgent(node);
    expect(filesOf(await running()).get("orders")).toBe("1");
  });

  test("makes the service wait for its machine, until a user abandons the file", async () => {
    const { node } = await deployed(deploy);
    expect((await muster("ps")).errors).toContain(`without ${node.name}, db stops`);
    world.powerOff(node);
    await world.run(40_000);
    expect(containers()).toEqual([]);
    expect((await muster("inspect db")).out).toContain(`muster volume forget default/db ${node.name}`);
    await must(`volume forget db ${node.name}`);
    expect((await running()).node).not.toBe(node);
  });
});

// Shows that each operation replaces a replica that has no data. Only a replica with data can move.
test.each(Object.entries(operations).filter(([name]) => name !== "a move"))(
  "a file outside every mount is gone after %s",
  async (_operation, operate) => {
    const deploy = manifest("image: web");
    const first = await deployed(deploy);
    await operate(first.node, deploy);
    await world.run(30_000);
    expect((await running()).spec.id).not.toBe(first.spec.id);
  },
);

test.each(Object.entries(freePlaces))("a service with %s fails over", async (_place, deploy) => {
  const { node } = await deployed(deploy);
  world.powerOff(node);
  expect((await running()).node).not.toBe(node);
});

test("replicas and services that write to one host folder start on the machine of the apply", async () => {
  await bootWorld({ seed: 5, nodes: 3 });
  const service = (name: string) => `{name: ${name}, image: web, replicas: 2, mounts: [/srv/uploads:/data]}`;
  await must("apply -f - --wait", `${service("web")}\n---\n${service("worker")}`);
  await must("scale web 4 --wait");
  expect(world.running().map(({ node }) => node.name)).toEqual(Array(6).fill(world.live[0]?.name));
});

test("a new service starts where its namespace last wrote to the folder", async () => {
  const { node } = await deployed(manifest("image: web, mounts: [/srv/data:/data], place: {on: [node=n2]}"));
  await must("apply -f - --wait", "{name: worker, image: web, mounts: [/srv/data:/data]}");
  expect(world.running().map((one) => one.node)).toEqual([node, node]);
});

test("a one-off run of a stopped service gets the machine with its folder", async () => {
  const { node } = await deployed(manifest("image: web, mounts: [/srv/data:/data]"));
  await must("stop db --wait");
  const found = await world.settle(agent().deployments.inspect({ namespace: "default", name: "db" }), 10_000);
  assert(found?.ok === true, "a view");
  const { place } = oneOffFrom(found.value, mainContainer(found.value.spec.template), undefined);
  expect(place?.on).toEqual([`node=${node.id}`]);
});

test("an undo to a version with a host folder drops start-first, and returns to that folder", async () => {
  const { node } = await deployed(manifest("image: web, mounts: [/srv/data:/data]"));
  await must(`node cordon ${node.name}`);
  await manifest("image: web, update: {order: start-first}")(2);
  await running();
  await must(`node drain ${node.name}`);
  await must("rollout undo db");
  await world.run(30_000);
  expect((await running()).node).toBe(node);
});

test("a user can abandon a host folder on a running machine once the service is stopped", async () => {
  const { node } = await deployed(defined(places["a host folder"], "a place"));
  expect((await muster(`volume forget db ${node.name}`)).errors).toContain("first run muster stop db");
  await must("stop db --wait");
  await must(`volume forget db ${node.name}`);
  await must(`node cordon ${node.name}`);
  await must("scale db 1");
  expect((await running()).node).not.toBe(node);
});

test.each(["stop", "delete --yes"])(
  "a replica that got its volume in a higher slot finds it after %s",
  async (verb) => {
    const stateless = manifest("image: web");
    const stateful = manifest("image: web, mounts: [{volume: data, target: /data, perReplica: true}]");
    await deployed(stateless);
    await stateless(2);
    await running();
    await stateful(3);
    const first = await running();
    expect(first.spec.labels[replicaLabel]).toBe("1");
    const filesOf = fileLookup();
    filesOf(first).set("orders", "1");
    await must(`${verb} db --wait`);
    await stateful(3);
    if (verb === "stop") await must("scale db 1");
    expect(filesOf(await running()).get("orders")).toBe("1");
  },
);

test("a replica that ran before protocol 7 is tied to its files once the last machine is upgraded", async () => {
  const restartAs = async (newest: number): Promise<void> => {
    const node = world.node(3);
    world.killAgent(node);
    node.protocolVersions = [6, newest];
    await world.startAgent(node);
    await world.run(10_000);
  };
  const homes = async () => JSON.parse((await muster("inspect db --json")).out).homes;
  const { node } = await deployed(async () => {
    await restartAs(6);
    await withoutMount(1);
  });
  expect(await homes()).toBeUndefined();
  expect((await muster("apply -f -", "{name: db, image: redis}")).errors).toContain(
    "n3 runs an earlier release",
  );
  await restartAs(7);
  expect(await homes()).toEqual([{ replica: 0, node: node.id, nodeName: node.name }]);
});
