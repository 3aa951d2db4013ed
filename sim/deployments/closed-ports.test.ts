/** A version that does not open a port that the last working version opened replaces no replica, and fails. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { MemoryFabric } from "../../src/adapters/fabrics/memory-fabric.ts";
import { MemoryProber } from "../../src/adapters/probers/memory-prober.ts";
import { formatTrial, versionWorks } from "../../src/client/waiting/working.ts";
import { formatStatus } from "../../src/format/deployment-status.ts";
import { asCause } from "../../src/model/causes/cause.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec, PortSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { oldestProtocol, protocolVersions } from "../../src/model/fleet/protocol.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";

const key = keyOf("web");
const inspect = (): Promise<DeploymentView> => resultOf(agent().deployments.inspect(key));
const tcp = (container: number): PortSpec => ({ container, protocol: "tcp" });
/** Marks a port that is bound only to 127.0.0.1. */
const loopback = (port: number): number => -port;
/** The ports on which a replica that starts now listens. */
let listening: readonly number[] = [];
let spies = new DisposableStack();

afterEach(async () => {
  spies.dispose();
  await closeWorld();
});

async function boot(): Promise<void> {
  spies = new DisposableStack();
  const byEndpoint = new Map<string, readonly number[]>();
  spies.use(
    spyOn(MemoryFabric.prototype, "listeners").mockImplementation(async (id) =>
      byEndpoint
        .getOrInsert(id, listening)
        .map((port) => ({ port: Math.abs(port), protocol: "tcp", families: port > 0 ? ["ipv4"] : [] })),
    ),
  );
  spies.use(
    spyOn(MemoryProber.prototype, "probe").mockImplementation(async (action) => ({
      isHealthy: listening.includes(action.port),
      detail: asCause("asked"),
    })),
  );
  await bootWorld({ seed: 1, nodes: 3 });
}

async function release(
  ports: readonly PortSpec[],
  open: readonly number[],
  fields: Partial<DeploymentSpec> = {},
): Promise<void> {
  listening = open;
  const requestId = `at ${world.clock.now()}`;
  const template = singleContainer({ image: "web", command: [requestId], ports }, { stopTimeoutMs: 1_000 });
  const update = { readyWithinMs: 80_000, ...fields.update };
  const spec = { ...key, replicas: 2, template, ...fields, update };
  await resultOf(agent().deployments.declare(spec, { requestId, createOnly: false }));
  await world.run(15_000);
}

const published = (container: number): PortSpec => ({ ...tcp(container), published: 8_000 });
const host = { programs: { "muster/entrance": [{ host: "example.org", port: 80 }] } };

test.each([
  ["the same port", [tcp(80)], [80], [tcp(80)], [8080], {}, 80],
  ["the only replica's port", [tcp(80)], [80], [tcp(80)], [], { replicas: 1 }, 80],
  ["a published port", [tcp(80), published(90)], [80, 90], [tcp(80), published(90)], [80], {}, 90],
  ["any of two ports", [tcp(80), tcp(90)], [80, 90], [tcp(80), tcp(90)], [], {}, "80 or 90"],
  ["a port with a new number", [tcp(80)], [80], [tcp(81)], [80], {}, 81],
  ["a published port's new target", [published(80)], [80], [tcp(80), published(81)], [80], {}, 81],
  ["a port that only a host names", [], [80], [], [], host, 80],
])("the old replicas keep serving if a version does not open %s", async (...row) => {
  const [, ports, open, nextPorts, nextOpen, fields, closed] = row;
  await boot();
  await release(ports, open, fields);
  const before = (await inspect()).replicas.map(({ promise }) => promise);
  await release(nextPorts, nextOpen, fields);
  await world.run(90_000);
  const { replicas, rollout } = await inspect();
  expect(replicas.map(({ promise }) => promise)).toEqual(before);
  expect(rollout?.failure?.cause).toMatch(RegExp(`nothing is listening on port ${closed}(, only on .+)?$`));
});

test("with recreate, a version with a closed port is rolled back, also by a new leader", async () => {
  await boot();
  const fields = { update: { strategy: "recreate" } } as const;
  await release([tcp(80)], [80], fields);
  await release([tcp(80)], [], { ...fields, replicas: 0 });
  await release([tcp(80)], [80], fields);
  for (const node of world.live) world.killAgent(node);
  for (const index of [1, 2, 3]) await world.startAgent(world.node(index));
  await world.run(10_000);
  await release([tcp(80)], [], fields);
  await world.run(80_000);
  expect((await inspect()).rollout?.failure?.cause).toEndWith("nothing is listening on port 80");
});

test.each([
  ["no port was ever open", [tcp(80)], [], [tcp(80)], []],
  ["its other port was never open", [tcp(80), tcp(90)], [80], [tcp(80), tcp(90)], [80]],
  ["it adds a port that stays closed", [tcp(80)], [80], [tcp(80), tcp(90)], [80]],
  ["it drops a port", [tcp(80), tcp(90)], [80, 90], [tcp(80)], [80]],
  ["it swaps a port for a closed one", [tcp(80), tcp(90)], [80, 90], [tcp(80), tcp(91)], [80]],
  ["it closes one of two unpublished ports", [tcp(80), tcp(90)], [80, 90], [tcp(80), tcp(90)], [90]],
  ["it opens the port's new number", [published(80)], [80], [published(81)], [81]],
])("an update completes if %s", async (_, ports, open, nextPorts, nextOpen) => {
  await boot();
  await release(ports, open);
  await release(nextPorts, nextOpen);
  await world.run(45_000);
  const { rollout, running } = await inspect();
  expect([rollout?.version, rollout?.status, running]).toEqual([2, "done", 2]);
});

test("a published port that only one replica has opened is not required", async () => {
  await boot();
  const ports = [tcp(80), published(90)];
  await release(ports, [80, 90], { replicas: 1 });
  await release(ports, [80], { replicas: 3, template: (await inspect()).spec.template });
  await release(ports, [80], { replicas: 3 });
  await world.run(30_000);
  expect((await inspect()).rollout).toMatchObject({ version: 3, status: "done" });
});

test("versions that never ran do not hide the ports of the last working version", async () => {
  await boot();
  await release([tcp(80)], [80]);
  await release([tcp(80)], [80], { replicas: 0 });
  await release([tcp(80)], [80], { replicas: 0 });
  await release([tcp(80)], []);
  await world.run(80_000);
  expect((await inspect()).rollout?.failure?.cause).toEndWith("nothing is listening on port 80");
});

test("a failover of the working version does not wait for the port", async () => {
  await boot();
  await release([tcp(80)], [80]);
  await release([tcp(80)], [80]);
  await world.run(15_000);
  listening = [];
  const { replicas } = await inspect();
  world.powerOff(
    defined(
      world.live.findLast(({ id }) => replicas.some(({ node }) => node === id)),
      "a node",
    ),
  );
  await world.run(15_000);
  expect((await inspect()).running).toBe(2);
});

test("the open ports of a running version are logged once all nodes have protocol 7", async () => {
  await boot();
  const restartAs = async (versions: typeof protocolVersions): Promise<void> => {
    world.killAgent(world.node(3));
    world.node(3).protocolVersions = versions;
    await world.startAgent(world.node(3));
    await world.run(5_000);
  };
  const logged = () =>
    world.live.flatMap((node) => node.agent?.cohorts() ?? []).map(({ state }) => state?.openPorts);
  await restartAs([oldestProtocol, oldestProtocol]);
  await release([tcp(80)], [80]);
  expect(logged()).toEqual([undefined, undefined, undefined]);
  await restartAs(protocolVersions);
  expect(logged()[0]).toEqual([{ templateHash: (await inspect()).templateHash, ports: [80] }]);
});

const routesTo = (port: number, other = 9_000): Partial<DeploymentSpec> => ({
  programs: {
    "muster/entrance": [
      { host: "example.org", port },
      { host: "other.example.org", port: other },
    ],
  },
  aliasMaps: [{ name: "api", ports: [{ port: 80, target: port, protocol: "tcp" }] }],
});

test("a rollback restores the ports of hosts and aliases", async () => {
  await boot();
  await release([], [8_080, 9_000], routesTo(8_080));
  await release([], [], routesTo(80, 80));
  await world.run(80_000);
  const { spec, rollout } = await inspect();
  expect(rollout?.failure?.version).toBe(2);
  expect(spec).toMatchObject(routesTo(8_080));
});

test.each([
  ["restores the ports of hosts and aliases", [8_080], 8_080],
  ["also restores them if the sockets are not visible", [], 8_080],
  ["keeps a corrected port", [80], 80],
])("an undo %s", async (_, open, expected) => {
  await boot();
  await release([], open, routesTo(8_080));
  await release([], [80], routesTo(80));
  await resultOf(agent().deployments.steer(key, { kind: "undo" }, { requestId: "undo" }));
  expect((await inspect()).spec).toMatchObject(routesTo(expected));
});

test("an update's message says where the program listens instead", async () => {
  await boot();
  await release([tcp(80)], [80]);
  await release([tcp(80)], [loopback(80), 8_080]);
  await world.run(80_000);
  expect((await inspect()).rollout?.failure?.cause).toEndWith("port 80, only on localhost:80 and port 8080");
});

test.each([
  ["another port", [published(80)], [8_080], {}, "port 8080"],
  ["localhost", [published(80)], [loopback(80)], {}, "localhost:80"],
  ["an unpublished port", [published(80), tcp(90)], [90], {}, "port 90"],
  ["localhost behind a host", [tcp(80)], [loopback(80)], host, "localhost:80"],
])("a first version that listens only on %s does not work", async (_, ports, open, fields, where) => {
  await boot();
  await release(ports, open, fields);
  const view = await inspect();
  const cause = `nothing is listening on port 80, only on ${where}`;
  expect([versionWorks(view), view.running]).toEqual([false, 2]);
  expect([formatTrial(view), formatStatus(view, [])]).toEqual([cause, cause]);
});

test.each([
  ["it listens on nothing", [published(80)], []],
  ["its closed port is not published", [tcp(80)], [8_080]],
  ["it declares no port", [], [loopback(80)]],
  ["its host leads to the open port", [published(81)], [80]],
])("a first version works if %s", async (name, ports, open) => {
  await boot();
  await release(ports, open, name.includes("host") ? host : {});
  expect(versionWorks(await inspect())).toBe(true);
});

test("a first version works soon after its published port opens as the second one", async () => {
  await boot();
  const open = [9_090];
  await release([published(80)], open);
  expect(versionWorks(await inspect())).toBe(false);
  open.push(80);
  await world.run(3_000);
  const view = await inspect();
  expect([versionWorks(view), formatStatus(view, [])]).toEqual([true, "ok"]);
});

test("a new leader does not pass a first version with a closed port", async () => {
  await boot();
  await release([published(80)], [8_080]);
  for (const node of world.live) world.killAgent(node);
  for (const index of [1, 2, 3]) await world.startAgent(world.node(index));
  await world.run(15_000);
  expect(versionWorks(await inspect())).toBe(false);
});

test("a first version with a closed port is no target for a rollback, and its successor must open the port", async () => {
  await boot();
  await release([published(80)], [8_080]);
  await release([published(80)], [8_080]);
  await world.run(60_000);
  expect(versionWorks(await inspect())).toBe(false);
  await release([published(80)], [80]);
  const view = await inspect();
  expect(view.rollout?.former.map(({ outcome }) => outcome)).toEqual(["replaced", "replaced"]);
  expect(versionWorks(view)).toBe(true);
});

test.each([
  ["all nodes have protocol 7", protocolVersions],
  ["a node has the previous release", [oldestProtocol, oldestProtocol]],
] as const)("a first version whose host leads to its open port works if %s", async (_, versions) => {
  await boot();
  world.killAgent(world.node(3));
  world.node(3).protocolVersions = versions;
  await world.startAgent(world.node(3));
  await world.run(5_000);
  await release([tcp(81)], [80], host);
  expect(versionWorks(await inspect())).toBe(true);
});
