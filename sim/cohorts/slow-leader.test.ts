/** An overloaded leader responds to each renewal later than one attempt's timeout. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { lockGraceMs } from "../../src/client/locks/with-lock.ts";
import { leaseMs } from "../../src/model/cohort/lease.ts";
import { pause } from "../../src/ports/clock.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";

afterEach(closeWorld);

const key = { namespace: "default", name: "db" };

function delayCalls({ name }: { name: string }, delayMs: number): void {
  for (const { peers } of world.live.map(agentOf)) {
    const receive = peers.receive.bind(peers);
    spyOn(peers, "receive").mockImplementation(async (from, method, payload) => {
      if (method === name) await pause(world.clock, delayMs);
      return receive(from, method, payload);
    });
  }
}

/** The leader has the request, but its turns wait for a slow disk. */
function delayConfirmations(delayMs: number): void {
  for (const { leases } of world.live.flatMap((node) => agentOf(node).cohorts())) {
    const confirmed = leases.onReadIndex.bind(leases);
    spyOn(leases, "onReadIndex").mockImplementation((result) => {
      world.clock.at(world.clock.now() + delayMs, () => confirmed(result));
    });
  }
}

const delays = { request: (ms: number) => delayCalls(methods.lease, ms), confirmation: delayConfirmations };

test.each([
  ["request", 700],
  ["request", 5_000],
  ["confirmation", 2_500],
  ["confirmation", 5_000],
] as const)("exclusive replicas keep running if each renewal's %s takes %d ms", async (step, delayMs) => {
  await bootWorld({ seed: 1, nodes: 5 });
  const spec = { ...key, replicas: 5, template: templateOf("db", 0), guarantee: "exclusive" } as const;
  await world.settle(agent().deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
  await world.run(leaseMs);
  delays[step](delayMs);
  expect(await world.until(() => world.running().length < 5, 3 * leaseMs)).toBe(false);
});

function delayLockConfirmations(delayMs: number): void {
  for (const { locks } of world.live.flatMap((node) => agentOf(node).cohorts())) {
    const confirmed = locks.onReadIndex.bind(locks);
    spyOn(locks, "onReadIndex").mockImplementation((result) => {
      world.clock.at(world.clock.now() + delayMs, () => confirmed(result));
      return result.context.startsWith("lock ");
    });
  }
}

test.each([
  ["request", 700],
  ["request", 1_500],
  ["request", 3_000],
  ["request", 5_000],
  ["confirmation", 5_000],
] as const)("clients keep their locks if each renewal's %s takes %d ms", async (step, delayMs) => {
  await bootWorld({ seed: 1, nodes: 3 });
  const reading = new AbortController();
  const heldUntil = new Map<string, number>();
  for (const node of world.live) {
    const request = { lock: node.name, by: node.name, keep: false, signal: reading.signal };
    const lines = await world.settle(agentOf(node).stores.lock(key, request), 5_000);
    if (lines?.ok !== true) throw new Error(JSON.stringify(lines));
    void Array.fromAsync(lines.value, (line) =>
      heldUntil.set(node.name, line.held ? world.clock.now() + line.forMs - lockGraceMs : 0),
    );
  }
  await world.run(2 * leaseMs);
  if (step === "request") delayCalls(methods.claimLock, delayMs);
  else delayLockConfirmations(delayMs);
  const isLost = (): boolean =>
    world.live.some(({ name }) => (heldUntil.get(name) ?? 0) <= world.clock.now());
  expect(await world.until(isLost, 3 * leaseMs)).toBe(false);
  reading.abort();
});
