/** Machines at the lower end of the supported protocol versions, and below it. */
import { afterEach, describe, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { formatOutdated, oldestProtocol, protocolVersions } from "../../src/model/fleet/protocol.ts";
import { decodeAs, encode } from "../../src/wire/encoding/codec.ts";
import { memberRecordSchema } from "../../src/wire/membership/messages.ts";
import { agentOf, bootFleet, closeWorld, settled, world } from "../large-fleets/harness.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/world.ts";

type Versions = typeof protocolVersions;
const outdated: Versions = [oldestProtocol - 2, oldestProtocol - 1];
const oldest: Versions = [oldestProtocol - 1, oldestProtocol];

afterEach(closeWorld);

async function restartAs(nodes: readonly SimulatedNode[], versions: Versions): Promise<void> {
  for (const node of nodes) world.killAgent(node);
  for (const node of nodes) await world.startAgent(Object.assign(node, { protocolVersions: versions }));
}

function declare(node: SimulatedNode) {
  const spec = { namespace: "default", name: node.name, replicas: 1, template: templateOf("web", 0) };
  return settled(agentOf(node).deployments.declare(spec, { requestId: node.name, createOnly: false }));
}

async function expectHealthy(): Promise<void> {
  await world.run(30_000);
  for (const node of world.nodes) {
    const { discovery } = agentOf(node);
    expect(discovery.sample().filter(({ status }) => status !== "alive")).toEqual([]);
    expect(discovery.census().counts.alive).toBe(world.nodes.length);
  }
  for (const node of [world.node(1), world.node(2)]) expect(await declare(node)).toMatchObject({ ok: true });
}

describe.each([
  ["a full view", { nodes: 4, viewSize: undefined }],
  ["a partial view", { nodes: 16, viewSize: 10 }],
] as const)("with %s", (_name, size) => {
  test("an outdated machine and its peers log the advice to upgrade, and the upgrade brings it back", async () => {
    const lines: string[] = [];
    await bootFleet({ ...size, trace: (line) => void (line.includes("too old") && lines.push(line)) });
    const old = world.node(2);
    await restartAs([old], outdated);
    await world.run(30_000);
    expect(lines).toContainEqual(expect.stringContaining(formatOutdated(old.name)));
    const own = lines.filter((line) => line.includes(`${old.name} warn a member of the fleet refuses`));
    expect(own).toContainEqual(expect.stringContaining(formatOutdated("this machine")));
    const views = world.nodes.filter((node) => node !== old).flatMap((node) => agentOf(node).fleet.nodes());
    const seen = views
      .filter(({ id }) => id === old.id)
      .map(({ status, protocol }) => `${status} ${protocol}`);
    expect(new Set(seen)).toEqual(new Set([`dead ${outdated[1]}`]));
    await restartAs([old], protocolVersions);
    await expectHealthy();
  });

  test("machines of the oldest supported release are full members", async () => {
    await bootFleet(size);
    await restartAs(
      world.nodes.filter(({ index }) => index % 2 === 0),
      oldest,
    );
    await expectHealthy();
  });

  test.each([false, true])(
    "a fleet finds itself although every cached member is outdated (planned restart: %p)",
    async (isPlanned) => {
      await bootFleet(size);
      if (isPlanned) await settled(Promise.all(world.nodes.map((node) => world.stopForRestart(node))));
      for (const node of world.live) world.killAgent(node);
      for (const { disk } of world.nodes) {
        const cache = defined(disk.records.get("members"), "a member cache");
        for (const [id, bytes] of cache) {
          const member = decodeAs(memberRecordSchema, bytes);
          cache.set(id, encode({ ...member, meta: { ...member.meta, protocolVersions: outdated } }));
        }
      }
      for (const node of world.nodes) await world.startAgent(node);
      await expectHealthy();
    },
  );
});
