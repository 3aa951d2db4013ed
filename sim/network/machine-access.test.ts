/** The machines, public ports and private ports that each node sends to its fabric. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { anyPort, type DeploymentSpec, type PortSpec } from "../../src/model/deployment/spec.ts";
import { formatHostPort } from "../../src/model/network/host-port.ts";
import { logDefaults } from "../../src/node/log-options.ts";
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
const openOn = ({ network }: SimulatedNode): readonly string[] =>
  network.access?.openPorts.map(formatHostPort) ?? [];
const privateOn = ({ network }: SimulatedNode): readonly number[] =>
  [...network.privatePorts.values()].flat().map(({ container }) => container);

async function declare(world: World, exposure: NonNullable<DeploymentSpec["exposure"]>): Promise<void> {
  const shop = templateOf("shop", 0);
  const template = { ...shop, containers: shop.containers.map((one) => ({ ...one, ports })) };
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
    expect(world.nodes.flatMap(openOn)).toEqual([]);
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
