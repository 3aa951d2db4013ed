/** Tests that X7 and X8 fail if an error misreports a write of any kind, and only then. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { groupIdOf } from "../../src/model/ids.ts";
import { refused, type Outcome } from "../../src/model/outcome.ts";
import { withUnknownOutcome, type Problem } from "../../src/model/problems/problem.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";
import { FailedWriteChecker } from "./failed-writes.ts";
import { LogReader, type LoggedCommand } from "./logs.ts";
import { WriteLedger } from "./writes.ts";

type Response = Promise<Outcome<unknown, Problem>>;

const key = { namespace: "default", name: "web" };
const problem: Problem = { code: "no-steward", message: "no leader" };

function declare(requestId: string, createOnly = false): Response {
  const spec = { ...key, application: requestId, replicas: 1, template: templateOf("web", 0) };
  return agentOf(world.node(1)).deployments.declare(spec, { requestId, createOnly });
}

const writes: Readonly<Record<string, (requestId: string) => Response>> = {
  deployment: declare,
  document: (requestId) =>
    agentOf(world.node(1)).documents.put({ ...key, content: requestId }, { requestId }),
  store: (requestId) => {
    const value = { key: requestId, bytes: Buffer.from("1"), secret: false };
    return agentOf(world.node(1)).stores.put(key, value, {}, { requestId });
  },
  config: (content) =>
    agentOf(world.node(1)).configs.set(
      { ...key, kind: "config" },
      { content, again: false },
      { requestId: `set-${content}` },
    ),
};

afterEach(closeWorld);

test.each(Object.entries(writes))("X7 and X8 detect a wrong error about a %s", async (_kind, write) => {
  await bootWorld({ seed: 7, nodes: 3 });
  const { failedWrites } = new WriteLedger(world);
  const fail = async (id: string, error: Problem, delayMs: number): Promise<void> => {
    failedWrites.follow(world.node(1), id, Promise.resolve(refused(error)));
    await world.run(delayMs);
    expect(await world.settle(write(id), 10_000)).toMatchObject({ ok: true });
    await world.run(1_000);
  };
  await fail("created", problem, 0);
  await fail("changed", problem, 0);
  await fail("unknown", withUnknownOutcome(problem), 0);
  await fail("late", withUnknownOutcome(problem), 7_000);
  expect(failedWrites.violations.map((violation) => violation.split(" ", 2).join(" "))).toEqual([
    "X7: created",
    "X7: changed",
    "X8: late",
  ]);
});

test("X8 dates a recovered creation by the cohort that first stored it", async () => {
  await bootWorld({ seed: 7, nodes: 3 });
  await world.settle(declare("r1"), 10_000);
  await world.run(1_000);
  const first = defined(agentOf(world.node(1)).cohorts()[0]?.state, "a state");
  const listeners: Parameters<LogReader["listen"]>[0][] = [];
  const logs = Object.assign(new LogReader(world), { listen: listeners.push.bind(listeners) });
  const failedWrites = new FailedWriteChecker(world, logs);
  failedWrites.follow(world.node(1), "r1", Promise.resolve(refused(withUnknownOutcome(problem))));
  listeners[0]?.begun?.(first);

  await world.run(20_000);
  const group = groupIdOf(first.deployment, 2, "0badf00d");
  const recovered = { ...first, group, epoch: 2, declaredMs: world.clock.wallMs() };
  listeners[0]?.begun?.(recovered);
  listeners[0]?.logged?.({ command: {}, before: recovered, after: recovered } as LoggedCommand);
  expect(failedWrites.violations).toEqual([]);
});

test("X7 accepts a write that the log itself refuses", async () => {
  await bootWorld({ seed: 7, nodes: 3 });
  const { failedWrites } = new WriteLedger(world);
  await world.settle(declare("r1"), 10_000);
  const response = declare("r2", true);
  failedWrites.follow(world.node(1), "r2", response);
  expect(await world.settle(response, 10_000)).toMatchObject({ error: { code: "already-exists" } });
  expect(failedWrites.violations).toEqual([]);
});
