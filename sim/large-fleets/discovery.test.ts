/** The contract of `Discovery`, which both implementations meet, and the limits of a partial view. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { oldestProtocol } from "../../src/model/fleet/protocol.ts";
import * as v from "valibot";
import { defined } from "../../src/model/assert.ts";
import { byId, idAt, positionOf, wholeRing } from "../../src/model/fleet/ring.ts";
import { isLong } from "../../test/rounds.ts";
import { lanLink, type SimulatedNode, type WorldOptions } from "../world/world.ts";
import { agentOf, bootFleet, closeWorld, settled, strangerOf, strangersOf, world } from "./harness.ts";

/** Responds with the node's name, padded to the requested length. */
const nameMethod = { name: "test.name", request: v.number(), response: v.string() };
const unusedId = "5".repeat(32);
const idsOf = (nodes: readonly { readonly id: string }[]): string[] => nodes.map(({ id }) => id);
const ring = (): SimulatedNode[] => world.nodes.toSorted(byId);
const discovery = (node = world.node(1)) => agentOf(node).discovery;

async function boot(options: Partial<WorldOptions>): Promise<void> {
  await bootFleet(options);
  for (const node of world.live) {
    agentOf(node).peers.handle(nameMethod, (_from, length) => node.name.padEnd(length));
    discovery(node).serve(nameMethod, (name) => name !== "n2");
  }
}

describe.each([
  ["a full view", { nodes: 8, viewSize: undefined }],
  ["a partial view", { nodes: 24, viewSize: 10 }],
] as const)("with %s", (_name, { nodes, viewSize }) => {
  beforeAll(async () => boot({ nodes, viewSize }));
  afterAll(closeWorld);

  test("locate finds every member, and reports an unused ID as absent", async () => {
    expect(discovery().sample().length < nodes).toBe(discovery().isPartial);
    const found = await settled(Promise.all(world.nodes.map(({ id }) => discovery().locate(id))));
    expect(found).toMatchObject(world.nodes.map(({ id, name }) => ({ kind: "found", member: { id, name } })));
    expect(await settled(discovery().locate(unusedId))).toEqual({ kind: "absent" });
  });

  test("all nodes agree on the members nearest to a key", async () => {
    const { id } = world.node(5);
    const all = await settled(Promise.all(world.nodes.map((node) => discovery(node).nearest(id, 5))));
    expect(new Set(all.map((members) => idsOf(members ?? []).join())).size).toBe(1);
    expect(all[0]).toMatchObject([{ id }, {}, {}, {}, {}]);
  });

  test("pages of a list hold each member once, in the order of the IDs", async () => {
    const listed: string[] = [];
    for (let range = wholeRing, isMore = true; isMore;) {
      const { rows, isTruncated, coverage } = await settled(discovery().list({ range, limit: 4 }));
      expect([rows.length, coverage]).toEqual([4, 1]);
      listed.push(...idsOf(rows));
      range = { ...range, first: idAt(positionOf(defined(listed.at(-1), "a row")) + 1n) };
      isMore = isTruncated;
    }
    expect(listed).toEqual(idsOf(ring()));
    expect((await settled(discovery().list({ name: "N7", limit: 1 }))).rows).toMatchObject([{ name: "n7" }]);
  });

  test("a query counts all responses, and returns those that are rows", async () => {
    const { rows, ...rest } = await settled(discovery().query(nameMethod, 0));
    expect(rows.map(({ response }) => response)).toEqual(
      ring().flatMap(({ name }) => (name === "n2" ? [] : name)),
    );
    expect(rest).toEqual({ responded: nodes, silent: 0, unreachable: [], coverage: 1, isTruncated: false });
    expect(await settled(discovery().query(nameMethod, 0, { limit: 1 }))).toMatchObject({
      rows: [{}],
      responded: nodes,
      isTruncated: true,
    });
  });

  test("a query for a method that is not served is rejected", async () => {
    await expect(discovery().query({ ...nameMethod, name: "other" }, 0)).rejects.toThrow("is not served");
  });

  test("every node of a new fleet soon has the census and the protocol version", async () => {
    const isCounted = () => world.nodes.every((node) => discovery(node).census().counts.alive === nodes);
    expect(await world.until(isCounted, 5_000, 200)).toBe(true);
    expect(discovery().behind(oldestProtocol)).toEqual([]);
    expect(discovery().behind(99)).not.toEqual([]);
    expect(discovery().isIsolated).toBe(false);
  });

  test("a member without power is unreachable at once, and then dead in every result", async () => {
    const lost = viewSize === undefined ? world.node(5) : strangerOf(world.node(1));
    const dead = { id: lost.id, status: "dead" };
    const responses = { responded: nodes - 1, silent: 1, unreachable: [lost.name], coverage: 1 };
    world.powerOff(lost);
    expect(await settled(discovery().query(nameMethod, 0))).toMatchObject(responses);
    expect(await world.until(() => discovery().census().dead[0]?.id === lost.id, 20_000, 500)).toBe(true);
    expect(await settled(discovery().query(nameMethod, 0))).toMatchObject(responses);
    expect(await settled(discovery().locate(lost.id))).toMatchObject({ member: dead });
    expect(await settled(discovery().nearest(lost.id, 1))).toMatchObject([dead]);
    expect((await settled(discovery().list({ statuses: ["dead"] }))).rows).toMatchObject([dead]);
  });

  if (viewSize === undefined) return;

  test("a result ends at 4 MiB", async () => {
    const { rows, isTruncated } = await settled(discovery().query(nameMethod, 400_000));
    expect(rows.map(({ member }) => member.id)).toEqual(idsOf(world.live.toSorted(byId)).slice(0, 10));
    expect(isTruncated).toBe(true);
  });

  test("more than 20 fleet-wide queries in a second are refused", async () => {
    await world.run(1_000);
    const results = await settled(Promise.allSettled(Array.from({ length: 22 }, () => discovery().list())));
    const refusal = { reason: { problem: { code: "too-many-requests" } } };
    expect(results.filter(({ status }) => status === "rejected")).toMatchObject([refusal, refusal]);
    await world.run(1_000);
    expect((await settled(discovery().list())).rows).toHaveLength(nodes);
  });

  test("a query that overloaded nodes drop is incomplete and not refused, because a part of it ran", async () => {
    await world.run(1_000);
    const senders = world.live.flatMap((node) => [node, node]);
    const results = await settled(Promise.all(senders.map((node) => discovery(node).query(nameMethod, 0))));
    const incomplete = results.filter(({ responded }) => responded < world.live.length);
    expect(incomplete).not.toEqual([]);
    for (const { coverage } of incomplete) expect(coverage).toBeLessThan(1);
  });
});

describe("calls and lists reach members outside the view", () => {
  afterEach(closeWorld);

  const nat: [string, object] = ["behind NAT", { behindNat: [4, 6, 8, 10, 12, 14, 16, 18, 20] }];
  test.each([
    ...(isLong ? [nat] : []),
    ["over far links", { link: { ...lanLink, latencyMs: 120 } }],
    ["with stretched timers", { failureTimeoutFactor: 4, timersLateMs: 200 }],
  ])("%s", async (_name, options) => {
    await boot({ nodes: 20, ...options });
    expect(await world.until(() => discovery().census().counts.alive === 20, 30_000, 500)).toBe(true);
    const pairs = world.nodes.flatMap((from) => strangersOf(from).map((to) => ({ from, to })));
    expect(pairs.length).toBeGreaterThan(20);
    const calls = pairs.map(({ from, to }) => agentOf(from).peers.call(to.id, nameMethod, 0, 1_000));
    expect(await settled(Promise.all(calls))).toEqual(pairs.map(({ to }) => to.name));
    expect(await settled(discovery(world.node(20)).query(nameMethod, 0))).toMatchObject({
      responded: 20,
      coverage: 1,
    });
  });
});
