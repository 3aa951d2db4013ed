/** Packing, disk reservations histories and logs, with partial views. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { deploy, nodesOf, resultOf } from "../scheduling/harness.ts";
import {
  settled,
  agentOf,
  bootFleet,
  closeWorld,
  keyOf,
  leaderOf,
  membersOf,
  runsOn,
  strangerOf,
  world,
} from "./harness.ts";

const gib = 2 ** 30;

beforeAll(() => bootFleet({ capacity: { cpuMillis: 4_000, memoryBytes: gib, diskBytes: 10 * gib } }));
afterAll(closeWorld);

test("separate packed deployments share one machine", async () => {
  for (const name of "abcd") {
    await deploy(`packed-${name}`, 1, { place: { strategy: "pack" }, resources: { memory: "100Mi" } });
    await world.run(500);
  }
  expect(new Set(nodesOf("packed")).size).toBe(1);
});

test("the API node and the leader find the only strangers with enough disk space", async () => {
  const fields = { resources: { diskReservation: "8Gi" } };
  const first = strangerOf(world.node(1));
  for (const node of world.nodes) if (node !== first) node.disk.availableBytes = gib;
  await deploy("db", 1, fields);
  await world.run(1_000);
  const second = strangerOf(leaderOf("db"));
  second.disk.availableBytes = 9 * gib;
  await deploy("db", 2, fields);
  await runsOn("db", [first, second]);
});

test("a stranger verifies a history, and names the nodes that store it", async () => {
  const via = strangerOf(leaderOf("db"));
  const { verdict, nodes } = await resultOf(agentOf(via).deployments.verifyEvents(keyOf("db")));
  expect(verdict).toBe("intact");
  expect(nodes).toEqual(
    membersOf("db")
      .map(({ name }) => name)
      .toSorted(),
  );
});

test("followed logs and events outlast failed lookups", async () => {
  const { containers, deployments, discovery } = agentOf(strangerOf(leaderOf("db")));
  const abort = new AbortController();
  const query = { follow: true, sinceIndex: 0, signal: abort.signal };
  const streams: AsyncIterable<unknown>[] = [
    await resultOf(containers.logs(keyOf("db"), query)),
    await resultOf(deployments.events(keyOf("db"), query)),
  ];
  const ends = Promise.allSettled(streams.map((stream) => Array.fromAsync(stream)));
  spyOn(discovery, "nearest").mockResolvedValue(undefined);
  for (const node of membersOf("db")) world.killAgent(node);
  await world.run(3_000);
  abort.abort();
  expect((await settled(ends)).map(({ status }) => status)).toEqual(["fulfilled", "fulfilled"]);
});
