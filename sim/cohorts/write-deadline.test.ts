/** The deadline of writes to deployments, stores and documents. */
import { afterEach, describe, expect, spyOn, test } from "bun:test";
import { writeDeadlineMs } from "../../src/api/writes.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import type { Agent } from "../../src/node/agent.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { checkDeadline } from "../checkers/deadline.ts";
import { agent, agentOf, bootWorld, closeWorld, codeOf, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";
import { farLink } from "../world/world.ts";

type Write = (at: Agent, value: number) => Promise<Outcome<unknown, Problem>>;

const key = { namespace: "default", name: "web" };
const writes: Readonly<Record<string, Write>> = {
  deployment: (at, value) =>
    at.deployments.declare(
      { ...key, replicas: value, template: templateOf("web", 0) },
      { requestId: `r${value}`, createOnly: false },
    ),
  store: (at, value) =>
    at.stores.put(
      key,
      { key: "k", bytes: Uint8Array.of(value), secret: false },
      {},
      { requestId: `r${value}` },
    ),
  document: (at, value) => at.documents.put({ ...key, content: `${value}` }, { requestId: `r${value}` }),
};

const timedOut = (result: string) => ({
  error: {
    code: "no-steward",
    message: expect.stringContaining(`default/web timed out after 30 s; ${result}`),
  },
});

afterEach(closeWorld);

describe.each(Object.entries(writes))("a write to a %s", (_kind, write) => {
  test("creates nothing if the deadline passes during the lookup", async () => {
    await bootWorld({ seed: 1, nodes: 3 });
    const response = write(agent(), 1);
    world.stopAgent(world.node(1), writeDeadlineMs + 1);
    await world.run(writeDeadlineMs + 10_000);
    expect(await response).toMatchObject(timedOut("nothing was changed"));
    expect(world.live.flatMap((node) => agentOf(node).cohorts())).toHaveLength(0);
    expect(await world.settle(write(agent(), 2), 5_000)).toMatchObject({ ok: true });
  });

  test("creates nothing if the deadline passes during the bootstrap's namespace check", async () => {
    await bootWorld({ seed: 1, nodes: 1 });
    const admitted = Promise.withResolvers<undefined>();
    spyOn(agent().namespaces, "admit").mockReturnValue(admitted.promise);
    const response = write(agent(), 1);
    await world.run(writeDeadlineMs);
    expect(codeOf(await response)).toBe("no-steward");
    admitted.resolve(undefined);
    await world.run(5_000);
    expect(agent().cohorts()).toHaveLength(0);
  });

  test("that was sent before the deadline reports an unknown result, and is not sent again", async () => {
    await bootWorld({ seed: 2, nodes: 3 });
    await world.settle(write(agent(), 1), 5_000);
    await world.run(2_000);
    const node = world.node(1);
    for (const one of world.nodes) one.syncMs = [1_000, 1_000];
    const response = write(agent(), 2);
    await world.run(100);
    world.stopAgent(node, writeDeadlineMs);
    const call = spyOn(agent().peers, "call");
    await world.run(writeDeadlineMs + 10_000);
    expect(await response).toMatchObject(timedOut("the change may have been applied"));
    const called = call.mock.calls.map(([, method]) => method.name);
    expect(called).not.toContain(methods.change.name);
    expect(called).not.toContain(methods.writeStore.name);
  });

  test("is answered by the deadline if it waits behind others on hung disks", async () => {
    await bootWorld({ seed: 3, nodes: 3 });
    for (const node of world.nodes) node.syncMs = [10 * writeDeadlineMs, 10 * writeDeadlineMs];
    const responses = Array.from({ length: 60 }, (_, at) => write(agent(), at + 1));
    const all = Promise.allSettled(responses);
    await world.run(writeDeadlineMs);
    expect((await world.settle(all, 1))?.at(-1)).toMatchObject({ value: timedOut("nothing was changed") });
  });
});

test("concurrent first writes succeed with an RTT of 400 ms, partial views and NAT", async () => {
  await bootWorld({ seed: 4, nodes: 14, link: farLink(400), viewSize: 10, behindNat: [13, 14] });
  await world.run(10_000);
  const responses = Object.values(writes).flatMap((write) =>
    [2, 13, 14].map((index, at) => write(agentOf(world.node(index)), at + 1)),
  );
  const outcomes = await world.settle(Promise.all(responses), writeDeadlineMs);
  expect(outcomes?.map(codeOf)).toEqual(responses.map(() => "ok"));
});

test("the checker reports a late answer, and a step that never ends", async () => {
  await bootWorld({ seed: 5, nodes: 1 });
  const never = new Promise<never>(() => {});
  void checkDeadline(world, world.node(1), "r1", never);
  void checkDeadline(
    world,
    world.node(1),
    "r2",
    agent().writes.run("web", {}, () => never),
  );
  await world.run(3 * writeDeadlineMs);
  expect(world.failures.splice(0)).toEqual([
    "request r1 was not answered by its deadline",
    "a step of request r2 hangs",
  ]);
});
