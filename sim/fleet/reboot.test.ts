/** A planned reboot hands over what other machines can take, and waits for nothing else. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { maintenanceGraceMs } from "../../src/model/fleet/maintenance.ts";
import { parseIpv4Range } from "../../src/model/network/ipv4-range.ts";
import { deploy, keyOf, nodesOf, resultOf } from "../scheduling/harness.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { type SimulatedNode, farLink } from "../world/world.ts";
import { timeShutdown, watchRoutes } from "./reboot-harness.ts";
import { FleetState } from "../../src/addons/notify/fleet-state.ts";
import { findingsOf } from "../../src/addons/notify/findings.ts";
import { formatNodeStatus } from "../../src/format/node-status.ts";
import { rebootingMembers } from "../../src/node/metrics/agent-metrics.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";

afterEach(closeWorld);

const boot = (nodes: number): Promise<void> => bootWorld({ seed: 1, nodes, recoverAfterMs: 3_000 });
const promises = (): string[] =>
  world
    .running()
    .map(({ promise }) => promise)
    .toSorted();
const holder = (): SimulatedNode => defined(world.running()[0], "a replica").node;
const epochs = (): Set<unknown> =>
  new Set(
    world.live.flatMap((node) =>
      agentOf(node)
        .cohorts()
        .map(({ state }) => state?.epoch),
    ),
  );

test.each([
  [2, 1],
  [2, 2],
  [3, 1],
  [3, 2],
  [5, 1],
])("%d machines reboot in turn, and %d replicas stay reachable", async (nodes, replicas) => {
  await boot(nodes);
  await deploy("web", replicas, { ports: ["8080:80"] });
  await world.run(12_000);
  const routes = watchRoutes(world);
  for (const node of [...world.nodes, ...world.nodes]) {
    routes.except = node;
    expect(await timeShutdown(world, node)).toBeLessThan(5_000);
    await world.run(20_000);
    await world.startAgent(node);
    await world.run(5_000);
  }
  expect([...routes.failures]).toEqual([]);
  expect([nodesOf("web").length, epochs()]).toEqual([replicas, new Set([1])]);
});

test.each([1, 2])("a store and a document accept writes while n%d of two machines is off", async (index) => {
  await boot(2);
  const write = async (text: string): Promise<void> => {
    const options = { requestId: text };
    await resultOf(
      agent().stores.put(keyOf("web"), { key: "k", bytes: Buffer.from(text), secret: false }, {}, options),
    );
    await resultOf(agent().documents.put({ ...keyOf("note"), content: text }, options));
  };
  await write("before");
  await world.run(3_000);
  expect(await timeShutdown(world, world.node(index))).toBeLessThan(5_000);
  await write("during");
  expect(epochs()).toEqual(new Set([1]));
});

test("an exclusive replica moves before its lease ends", async () => {
  await boot(3);
  await deploy("web", 1, { guarantee: "exclusive" });
  await world.run(3_000);
  expect(await timeShutdown(world, holder())).toBeLessThan(3_000);
  await world.run(500);
  expect(nodesOf("web")).toHaveLength(1);
});

test("a floating IP moves while the machine's everywhere replica still serves", async () => {
  await boot(3);
  for (const node of world.nodes) node.networks = [defined(parseIpv4Range("192.0.2.0/24"), "a range")];
  const template = {
    ...singleContainer({ image: "web" }, { networkMode: "host" }),
    floatingIp: { address: "192.0.2.100" },
  };
  await resultOf(
    agent().deployments.declare(
      { ...keyOf("ip"), replicas: 1, template },
      { requestId: "ip", createOnly: true },
    ),
  );
  await world.run(12_000);
  const first = holder();
  await resultOf(
    agent().deployments.declare(
      {
        ...keyOf("proxy"),
        replicas: 1,
        template: singleContainer({ image: "web" }),
        place: { everywhere: true },
      },
      { requestId: "proxy", createOnly: true },
    ),
  );
  await world.run(3_000);
  const served = new Set<boolean>();
  world.afterEvent = () =>
    served.add(nodesOf("ip").length > 0 && nodesOf("ip").every((node) => nodesOf("proxy").includes(node)));
  await timeShutdown(world, first);
  expect(served).toEqual(new Set([true]));
});

test.each([1, 2, 3])("%d machines that shut down together restart their replicas", async (nodes) => {
  await boot(nodes);
  await deploy("web", 3);
  await world.run(3_000);
  const before = promises();
  expect(await timeShutdown(world, ...world.nodes)).toBeLessThan(4_000);
  await world.boot();
  await world.run(10_000);
  expect(promises()).toEqual(before);
});

test.each([
  ["is pinned", 1, { place: { on: ["node=n1"] } }],
  ["has a volume", 1, { mounts: ["data:/data"] }],
  ["runs once", 1, { restart: "never" }],
  ["fits nowhere else", 3, { resources: { memory: "700Mi" } }],
])("a shutdown does not wait for a replica that %s", async (_what, replicas, fields) => {
  await boot(3);
  await deploy("web", replicas, fields);
  await world.run(3_000);
  expect(await timeShutdown(world, holder())).toBeLessThan(5_000);
});

test.each([1, 2])("a shutdown is quick while %d of three machines are dead", async (count) => {
  await boot(3);
  await deploy("web", 3, { guarantee: "exclusive" });
  await world.run(3_000);
  for (const node of world.nodes.slice(-count)) world.powerOff(node);
  await world.run(20_000);
  expect(await timeShutdown(world, world.node(1))).toBeLessThan(4_000);
});

test("planned reboots do not count as outages, but a later power cut does", async () => {
  await boot(3);
  await deploy("web", 1, { mounts: ["data:/data"] });
  const node = holder();
  const outagesAfterBoot = async (): Promise<number | undefined> => {
    await world.run(20_000);
    await world.startAgent(node);
    await world.run(5_000);
    return agent()
      .fleet.nodes()
      .find(({ id }) => id === node.id)?.outages?.count;
  };
  await timeShutdown(world, node);
  expect(await outagesAfterBoot()).toBeUndefined();
  world.powerOff(node);
  expect(await outagesAfterBoot()).toBe(1);
});

function imageWithVolume(): string {
  const config = { entrypoint: ["/web"], command: [], env: [], workingDirectory: "/", user: "" };
  world.registry.publish("notes", { ...config, volumes: ["/data"] });
  return "notes";
}

async function shutDownWithUnnamedData(fields = {}): Promise<{ node: SimulatedNode; before: string[] }> {
  await boot(3);
  await deploy("web", 1, { image: imageWithVolume(), ...fields });
  await world.run(3_000);
  const [node, before] = [holder(), promises()];
  expect(await timeShutdown(world, node)).toBeLessThan(2_000);
  await world.run(60_000);
  expect(promises()).toEqual([]);
  return { node, before };
}

test.each([{}, { guarantee: "exclusive" }])(
  "a replica with files in an unnamed volume waits for its machine: %j",
  async (fields) => {
    const { node, before } = await shutDownWithUnnamedData(fields);
    await world.startAgent(node);
    await world.run(10_000);
    expect(promises()).toEqual(before);
  },
);

test.each([
  [2, 1],
  [2, 2],
  [3, 1],
])(
  "%d machines reboot together, and the unnamed volume on n%d survives a slow boot",
  async (nodes, index) => {
    await boot(nodes);
    await deploy("web", nodes, { image: imageWithVolume() });
    await world.run(3_000);
    const [slow, before] = [world.node(index), promises()];
    await timeShutdown(world, ...world.nodes);
    for (const node of world.nodes) if (node !== slow) await world.startAgent(node);
    await world.run(400_000);
    await world.startAgent(slow);
    await world.run(20_000);
    expect(promises()).toEqual(before);
  },
);

test("a replica with files in an unnamed volume keeps waiting after the grace period and a restart", async () => {
  const { node } = await shutDownWithUnnamedData();
  await world.run(maintenanceGraceMs);
  await resultOf(agent().deployments.restart(keyOf("web"), { requestId: "restart" }));
  await world.run(10_000);
  expect(promises()).toEqual([]);
  await world.startAgent(node);
  await world.run(20_000);
  expect(nodesOf("web")).toEqual([node.name]);
});

test("a machine that has shut down is shown as such, and causes a notification only if it stays off", async () => {
  await boot(3);
  await timeShutdown(world, world.node(3));
  await world.run(10_000);
  const node = defined(agent().fleet.nodes()[2], "n3");
  const state = new FleetState(undefined);
  state.machines.set(node.id, node);
  const after = (ms: number) => [
    findingsOf(state, world.clock.wallMs() + ms, () => 0).get(node.id)?.state,
    rebootingMembers([node], world.clock.wallMs() + ms).samples.length,
  ];
  expect([node.status, formatNodeStatus(node)]).toEqual(["dead", "shut down"]);
  expect([after(0), after(maintenanceGraceMs)]).toEqual([
    ["unsettled", 1],
    ["unwell", 0],
  ]);
});

test.each([
  ["fails", () => Promise.reject(new Error("no space left")), 6_000],
  ["hangs", () => new Promise<never>(() => {}), 63_000],
])("a shutdown ends although the start of the successor %s", async (_how, create, limitMs) => {
  const runtimes: ContainerRuntime[] = [];
  const runtime = (real: ContainerRuntime): ContainerRuntime => {
    runtimes.push(real);
    return real;
  };
  await bootWorld({ seed: 1, nodes: 3, doubles: { runtime } });
  await deploy("web", 1);
  await world.run(12_000);
  for (const one of runtimes) one.create = create;
  expect(await timeShutdown(world, holder())).toBeLessThan(limitMs);
});

test("a machine with a full disk shuts down", async () => {
  await boot(3);
  await deploy("web", 1);
  holder().disk.isFull = true;
  expect(await timeShutdown(world, holder())).toBeLessThan(45_000);
});

test.each([
  { nodes: 2, failureTimeoutFactor: 10 },
  { nodes: 3, link: farLink(300) },
  { nodes: 12, viewSize: 10 },
])(
  "the only replica moves before its machine stops, in a fleet of $nodes with unusual settings",
  async (options) => {
    await bootWorld({ seed: 1, ...options });
    await deploy("web", 1);
    await world.run(12_000);
    for (let round = 0; round < 2; round++) {
      const node = holder();
      await timeShutdown(world, node);
      expect(nodesOf("web")).toHaveLength(1);
      await world.startAgent(node);
      await world.run(12_000);
    }
  },
);
