/** The machines, public ports and private ports that each node sends to its fabric. */
import { afterEach, describe, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { anyPort, type DeploymentSpec, type PortSpec } from "../../src/model/deployment/spec.ts";
import { oldestProtocol, protocolVersions } from "../../src/model/fleet/protocol.ts";
import { formatHostPort } from "../../src/model/network/host-port.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { PromiseTableDriver } from "../../src/node/promises/promise-table-driver.ts";
import { datagramBytesMax } from "../../src/ports/transport.ts";
import { encodeMembership } from "../../src/wire/membership/datagram.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/simulated-node.ts";
import { lanLink, World } from "../world/world.ts";

const ports: readonly PortSpec[] = [
  { container: 80, published: 8_080, protocol: "tcp" },
  { container: 81, published: 9_100, protocol: "tcp", direct: true },
  { container: 82, published: anyPort, protocol: "tcp" },
];
const allPublic = { "8080/tcp": "public", "9100/tcp": "public", "auto:82/tcp": "public" } as const;

const hostOf = ({ address }: SimulatedNode): string => address.replace(/:\d+$/, "");
const openOn = ({ network }: SimulatedNode, isDns = false): readonly string[] =>
  network.access?.openPorts.filter(({ port }) => (port === 53) === isDns).map(formatHostPort) ?? [];
const privateOn = ({ network }: SimulatedNode): readonly number[] =>
  [...network.privatePorts.values()].flat().map(({ container }) => container);

async function declare(
  world: World,
  exposure: NonNullable<DeploymentSpec["exposure"]>,
  own = ports,
): Promise<void> {
  const shop = templateOf("shop", 0);
  const template = { ...shop, containers: shop.containers.map((one) => ({ ...one, ports: own })) };
  const spec = {
    namespace: "default",
    name: "shop",
    replicas: 1,
    template,
    exposure,
    place: { on: ["node=n1"] },
  };
  const options = { requestId: `r${world.clock.now()}`, createOnly: false };
  const response = await world.settle(
    defined(world.node(2).agent, "an agent").deployments.declare(spec, options),
    10_000,
  );
  expect(response).toMatchObject({ ok: true });
  await world.run(3_000);
}

test("a replica's ports stay private while its successor with other ports waits on the same node", async () => {
  const world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const holder = world.node(1);
    await declare(world, {});
    const { entries } = PromiseTableDriver.prototype;
    const spy = spyOn(PromiseTableDriver.prototype, "entries").mockImplementation(function (
      this: PromiseTableDriver,
    ) {
      return [...entries.call(this)].flatMap((old) => {
        const containers = old.terms.template.containers.map((one) => ({ ...one, ports: ports.slice(0, 1) }));
        return [old, { ...old, terms: { ...old.terms, template: { ...old.terms.template, containers } } }];
      }) as never;
    });
    await declare(world, { "8080/tcp": "private" }).finally(() => spy.mockRestore());
    expect(privateOn(holder)).toContainValues([80, 81, 82]);
  } finally {
    await world.close();
  }
});

test("every port follows a change of its clients without a new replica, and after a reboot without a leader", async () => {
  const world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const [holder, other] = [world.node(1), world.node(2)];
    await declare(world, allPublic);
    expect(openOn(other)).toContainValues(["8080/tcp", `${hostOf(holder)}:9100/tcp`]);
    expect(openOn(other).filter((port) => port.endsWith("9100/tcp"))).not.toContainAnyValues([
      "9100/tcp",
      `${hostOf(other)}:9100/tcp`,
    ]);
    expect(openOn(holder)).toContain("169.254.1.1:20000/tcp");
    expect(privateOn(holder)).toEqual([]);

    const running = world.running().map(({ container }) => container);
    await declare(world, {});
    expect(world.running().map(({ container }) => container)).toEqual(running);
    expect(world.nodes.flatMap((node) => openOn(node))).toEqual([]);
    expect(privateOn(holder)).toEqual([80, 81, 82]);
    for (const { routes } of world.nodes)
      expect([...routes.services.values()].flatMap((one) => one.ports)).toMatchObject([{ isPrivate: true }]);

    await declare(world, { "8080/tcp": "public" });
    for (const node of world.nodes) world.powerOff(node);
    await world.startAgent(holder);
    expect(await world.until(() => holder.network.attachments.size > 0, 120_000, 1)).toBe(true);
    expect(privateOn(holder)).toEqual([81, 82]);
    expect(openOn(holder)).toEqual(["8080/tcp"]);
    expect(holder.network.access?.machines).toContainValues(world.nodes.map(hostOf));
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test.each([
  ["a load-balanced port", {}, {}, false],
  ["a direct port", { direct: true }, {}, true],
  ["a port in a fleet with partial views", {}, { viewSize: 8 }, true],
] as const)(
  "port 53 is closed to replicas where it is private, as %s",
  async (_name, form, view, isLocal) => {
    const world = new World({
      seed: 1,
      nodes: 3,
      link: lanLink,
      runtimeFailures: 0,
      log: logDefaults,
      ...view,
    });
    try {
      await world.boot();
      const [holder, other] = [world.node(1), world.node(2)];
      const reaches = (from: SimulatedNode, to: SimulatedNode, protocol = "udp"): boolean =>
        openOn(from, true).some((port) => [`53/${protocol}`, `${hostOf(to)}:53/${protocol}`].includes(port));
      const dns = [{ container: 53, published: 53, protocol: "udp", ...form }] as const;
      await declare(world, {}, dns);
      expect([reaches(holder, holder), reaches(other, holder)]).toEqual([false, false]);
      expect([reaches(other, other), reaches(holder, holder, "tcp")]).toEqual([isLocal, true]);
      await declare(world, { "53/udp": "public" }, dns);
      expect([reaches(holder, holder), reaches(other, holder)]).toEqual([true, !("viewSize" in view)]);
    } finally {
      await world.close();
    }
  },
);

test("a port closes on a node whose agent missed the change", async () => {
  const world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const holder = world.node(1);
    await declare(world, allPublic);
    world.killAgent(holder);
    await world.run(3_000);
    await declare(world, {});
    await world.startAgent(holder);
    expect(await world.until(() => privateOn(holder).length === 3, 5_000)).toBe(true);
  } finally {
    await world.close();
  }
});

test("with partial views, replicas reach 80 and 443 of other machines, and their own machine's public ports", async () => {
  const world = new World({
    seed: 1,
    nodes: 3,
    viewSize: 8,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
  });
  try {
    await world.boot();
    await declare(world, allPublic);
    const [holder, other] = [world.node(1), world.node(2)];
    const at = (node: SimulatedNode): readonly string[] =>
      openOn(holder).flatMap((port) => port.split(`${hostOf(node)}:`).slice(1));
    expect(at(holder)).toEqual(["8080/tcp", "9100/tcp", "20000/tcp"]);
    expect(at(other)).toEqual(["80/tcp", "80/udp", "443/tcp", "443/udp"]);
  } finally {
    await world.close();
  }
});

describe.each([
  ["full", {}],
  ["partial", { viewSize: 8 }],
])("unadvertised addresses with %s views", (_name, view) => {
  let world: World;
  const publicOf = ({ index }: SimulatedNode): string => `203.0.113.${index}`;
  const knows = ({ network }: SimulatedNode, address: string): boolean =>
    network.access?.machines.includes(address) === true;
  const areAllKnown = (): boolean =>
    world.nodes.every((node) => world.nodes.every((other) => other === node || knows(node, publicOf(other))));
  const recordOf = ({ id }: SimulatedNode) =>
    defined(world.node(1).agent?.discovery.known(id), "n1 knows the member");

  async function boot(prepare = (): void => {}): Promise<void> {
    world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults, ...view });
    for (const node of world.nodes) node.stableAddresses = [hostOf(node), publicOf(node)];
    prepare();
    await world.boot();
  }
  afterEach(async () => {
    await world.close();
    expect(world.failures).toEqual([]);
  });

  test("are known without idle updates, through a restart of their agent, and after a reboot without peers", async () => {
    await boot();
    expect(await world.until(areAllKnown, 30_000)).toBe(true);
    expect(recordOf(world.node(2)).meta.otherAddresses).toEqual([publicOf(world.node(2))]);
    await world.run(30_000);
    const settled = world.nodes.map(recordOf);
    await world.run(60_000);
    expect(world.nodes.map(recordOf)).toEqual(settled);

    world.killAgent(world.node(2));
    await world.startAgent(world.node(2));
    expect(await world.until(() => !knows(world.node(1), publicOf(world.node(2))), 12_000, 1)).toBe(false);

    for (const node of world.nodes) world.powerOff(node);
    await world.startAgent(world.node(1));
    expect(await world.until(() => world.node(1).network.access !== undefined, 30_000, 1)).toBe(true);
    expect(knows(world.node(1), publicOf(world.node(3)))).toBe(true);
  });

  test("are held back while a machine has an older protocol", async () => {
    const old = [oldestProtocol, oldestProtocol] as const;
    await boot(() => void (world.node(3).protocolVersions = old));
    const isGossiped = (): boolean => recordOf(world.node(2)).meta.otherAddresses !== undefined;
    expect(await world.until(isGossiped, 30_000)).toBe(false);
    for (const versions of [protocolVersions, old]) {
      world.killAgent(world.node(3));
      world.node(3).protocolVersions = versions;
      await world.startAgent(world.node(3));
      expect(await world.until(() => isGossiped() === (versions !== old), 180_000)).toBe(true);
    }
  });

  test("include all addresses of an outbound-only machine, up to a limit that fits a datagram", async () => {
    await boot(() => void (world.node(3).outboundOnly = true));
    const node = world.node(3);
    const long = Array.from({ length: 20 }, (_, at) => `2001:db8a:1111:2222:3333:4444:5555:${1_000 + at}`);
    node.stableAddresses = [hostOf(node), ...long];
    expect(await world.until(() => knows(world.node(1), long[0] ?? ""), 30_000)).toBe(true);
    const record = recordOf(node);
    expect(record.meta.otherAddresses).toEqual([hostOf(node), ...long.slice(0, 7)]);
    const from = { id: node.id, address: node.address };
    const datagram = encodeMembership({ kind: "gossip", from, updates: [{ kind: "alive", record }] });
    expect(datagram.length).toBeLessThanOrEqual(datagramBytesMax);
  });

  test("open no port of a machine that has the same address", async () => {
    await boot(() => void (world.node(1).stableAddresses = [publicOf(world.node(1)), hostOf(world.node(2))]));
    await declare(world, allPublic);
    expect(await world.until(areAllKnown, 30_000)).toBe(true);
    const own = openOn(world.node(2)).filter((port) => port.startsWith(`${hostOf(world.node(2))}:`));
    expect(own).toEqual([]);
  });
});
