/** Scheduling of replicas with `floatingIp`. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { parseIpv4Range } from "../../src/model/network/ipv4-range.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const subnet = [defined(parseIpv4Range("192.0.2.0/24"), "a range")];

// With seed 4, the only machine in the subnet is outside the first sample of nodes.
test.each([...new Set([...seeds(1, 6), 4])])(
  "seed %d: a floating IP runs only in its subnet, and a drain moves it but no other host-network replica",
  async (seed) => {
    const world = new World({ seed, nodes: 6, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const { deployments, fleet } = defined(world.node(1).agent, "an agent");
      const [first, second] = [world.node(4), world.node(6)];
      const machines = (): string =>
        world
          .running()
          .map(({ node }) => node.name)
          .toSorted()
          .join();
      const image = templateOf("web", 0).containers[0]?.image ?? "";
      const onHost = singleContainer({ image }, { networkMode: "host" });
      const template = { ...onHost, floatingIp: { address: "192.0.2.100" } };
      const spec = { namespace: "default", name: "floating", replicas: 1, template };
      first.networks = subnet;
      await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
      expect(await world.until(() => machines() === first.name, 60_000)).toBe(true);
      const plain = { ...spec, name: "plain", template: onHost, place: { prefer: [`node=${first.name}`] } };
      await world.settle(deployments.declare(plain, { requestId: "r2", createOnly: true }), 5_000);
      await world.run(15_000);
      await world.settle(fleet.availabilities.set(first.name, "draining"), 5_000);
      await world.run(15_000);
      expect(machines()).toBe(`${first.name},${first.name}`);

      second.networks = subnet;
      await world.run(60_000);
      expect(machines()).toBe(`${first.name},${second.name}`);
    } finally {
      await world.close();
    }
  },
);

test("a machine behind NAT takes a floating IP only if a constraint selects it", async () => {
  const world = new World({
    seed: 1,
    nodes: 3,
    behindNat: [2, 3],
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
  });
  try {
    await world.boot();
    await world.run(5_000);
    for (const index of [2, 3]) world.node(index).networks = subnet;
    const { deployments } = defined(world.node(1).agent, "an agent");
    const image = templateOf("web", 0).containers[0]?.image ?? "";
    const template = {
      ...singleContainer({ image }, { networkMode: "host" }),
      floatingIp: { address: "192.0.2.100" },
    };
    const spec = { namespace: "default", name: "floating", replicas: 1, template };
    const refused = await world.settle(
      deployments.declare(spec, { requestId: "r1", createOnly: true }),
      10_000,
    );
    expect(JSON.stringify(refused)).toContain("only if on= selects its site");
    const placed = { ...spec, place: { on: ["node=n3"] } };
    await world.settle(deployments.declare(placed, { requestId: "r2", createOnly: true }), 10_000);
    expect(await world.until(() => world.running()[0]?.node.name === "n3", 60_000)).toBe(true);
  } finally {
    await world.close();
  }
});
