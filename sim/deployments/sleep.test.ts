/** Scale to zero: one replica that sleeps, with its clients, changes and faults. */
import { afterEach, describe, expect, test } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { probeOf } from "../../src/core/supervisor/testing/simulated-terms.ts";
import { defined } from "../../src/model/assert.ts";
import { sleepModes } from "../../src/model/deployment/sleep.ts";
import type { Client } from "../checkers/sleep.ts";
import { templateOf } from "../workloads/profile.ts";
import {
  agent,
  boot,
  bootAsleep,
  checker,
  closeWorld,
  connect,
  container,
  declare,
  expectAsleep,
  expectServed,
  holder,
  key,
  policyOf,
  replica,
  server,
  valueOf,
  world,
} from "./sleep-harness.ts";
import { isLong } from "../../test/rounds.ts";

afterEach(closeWorld);

describe.each([...sleepModes])("with sleep: %s", (mode) => {
  test("a wake needs no other node", async () => {
    await bootAsleep(mode);
    for (const node of world.nodes) if (node !== holder()) world.powerOff(node);
    await expectServed(150);
  });

  test("wakes count as no restarts, and run no init containers", async () => {
    await bootAsleep(mode, { ...templateOf("duo", 0), restart: "on-failure", restartLimit: 0 });
    for (let round = 0; round < 3; round++) {
      await expectServed(300);
      await expectAsleep();
    }
    expect(await replica()).toMatchObject({ restarts: 0 });
    expect(await replica()).not.toHaveProperty("exitCode");
  });

  test("no client fails when the agent is killed at any moment of a sleep or a wake", async () => {
    await bootAsleep(mode, templateOf("duo", 0));
    const node = holder();
    for (let offsetMs = 0; offsetMs < 200; offsetMs += isLong ? 7 : 35) {
      const waking = connect();
      await world.run(offsetMs);
      world.killAgent(node);
      await world.startAgent(node);
      await expectServed(3_000, waking);
      await world.run(500);
      await world.until(() => node.agent?.reports()[0]?.sleep === "asleep", 5_000, 1);
      await world.run(offsetMs);
      world.killAgent(node);
      await world.startAgent(node);
      await world.run(offsetMs % 2 === 0 ? 0 : 1_000);
    }
    await expectAsleep();
    expect(await replica()).toMatchObject({ restarts: 0, node: node.id });
  });

  test("a restart of the agent does not wake the replica", async () => {
    await bootAsleep(mode);
    const states = new Set<string>();
    world.afterEvent = () => void states.add(`${container().status.phase} ${container().isFrozen}`);
    world.killAgent(holder());
    await world.startAgent(holder());
    await expectAsleep();
    expect(states.size).toBe(1);
  });

  test("an open connection, CPU use and a session each keep the replica awake", async () => {
    await bootAsleep(mode);
    const client = connect();
    await world.run(20_000);
    expect(await replica()).not.toHaveProperty("sleep");
    client.close();
    for (let step = 0; step < 100; step++) {
      container().cpuMicros += 2_000;
      await world.run(100);
    }
    expect(await replica()).not.toHaveProperty("sleep");
    await expectAsleep();
    const session = await valueOf(agent().containers.exec(key, {}, { args: ["sh"], env: [] }));
    await world.run(20_000);
    expect(await replica()).not.toHaveProperty("sleep");
    session.kill();
    await expectAsleep();
  });

  test("changing or removing the policy replaces no replica", async () => {
    await bootAsleep(mode);
    const { promise } = await replica();
    await declare({ sleep: policyOf(mode === "stop" ? "freeze" : "stop") });
    await expectAsleep();
    await declare({});
    await world.run(8_000);
    checker.checkIdle(world);
    await expectServed(0);
    await declare({ sleep: policyOf(mode) });
    await expectAsleep();
    expect(await replica()).toMatchObject({ promise, restarts: 0 });
  });

  test("a requested restart, an update and a dead machine each end in a sleeping replica", async () => {
    await bootAsleep(mode);
    await valueOf(agent().containers.restart(key, 0));
    await expectAsleep();
    expect(await replica()).toMatchObject({ restarts: 1 });
    const old = container();
    await declare({ sleep: policyOf(mode), template: server({ env: { V: "2" } }) });
    await world.run(30_000);
    await expectAsleep();
    expect(old.signals).toEqual(mode === "freeze" ? [15] : undefined);
    world.powerOff(holder());
    await expectAsleep();
    await expectServed(150);
    expect(container().spec.env).toContain("V=2");
  });

  test("a reloaded secret is in place when the next client arrives", async () => {
    await boot(() => ({ programOf: () => ({ ...waitingProgram, ignoresSignals: true }) }));
    const set = (content: string) =>
      valueOf(
        agent().configs.set({ ...key, kind: "secret" }, { content, again: false }, { requestId: content }),
      );
    await set("old");
    await declare({
      sleep: policyOf(mode),
      template: server({ files: [{ path: "/key", mode: 0o400, from: "web", reload: "SIGHUP" }] }),
    });
    await world.run(12_000);
    await set("new");
    await expectAsleep();
    await expectServed(200);
    expect(container().spec.files?.[0]?.content).toBe("new");
    expect(container().signals).toEqual(mode === "freeze" ? [1] : undefined);
  });
});

test("the memory of a frozen replica is reclaimed after another idle time", async () => {
  await bootAsleep("freeze");
  await expectServed(100);
  await world.until(() => container().isFrozen, 5_000);
  await world.run(1_800);
  expect(container().isReclaimed).toBe(false);
  await world.run(400);
  expect(container().isReclaimed).toBe(true);
});

test("a slow start is waited for, and a start beyond wait releases the client with a reason", async () => {
  await bootAsleep("stop");
  checker.listensAfterMs = 30_000;
  const patient = connect();
  await world.run(5_000);
  expect(await replica()).toMatchObject({ sleep: "waking", ready: true });
  await expectServed(27_000, patient);
  await expectAsleep();
  checker.listensAfterMs = 50_000;
  const refused = connect();
  await world.run(41_000);
  expect(refused.found).toBe("not listening");
  refused.close();
  expect(await replica()).toMatchObject({
    sleep: "timed-out",
    ready: false,
    message: "nothing is listening on port 80",
  });
  await world.run(10_000);
  await expectAsleep();
});

test("a wake waits for the probes, but not for their delays, and their failures kill nothing", async () => {
  const probe = probeOf({ initialDelayMs: 3_000, periodMs: 10_000, failureThreshold: 1 });
  await boot();
  checker.listensAfterMs = 0;
  await declare({
    sleep: policyOf("stop"),
    template: server({ probes: { startup: probe, readiness: probe } }),
  });
  await expectAsleep();
  world.sickness = 1;
  const client = connect();
  await world.run(1_000);
  expect(client.found).toBeUndefined();
  world.sickness = 0;
  await expectServed(200, client);
  expect(await replica()).toMatchObject({ restarts: 0 });
});

async function expectHeld(forMs: number): Promise<Client> {
  const client = connect();
  await world.run(forMs);
  expect(client.found).toBeUndefined();
  return client;
}

test("a wake waits while PostgreSQL replies that it is starting", async () => {
  await boot();
  checker.port = 5432;
  await declare({ sleep: policyOf("stop"), template: server({ ports: [] }) });
  await expectAsleep();
  checker.isStarting = true;
  const client = await expectHeld(5_000);
  checker.isStarting = false;
  await expectServed(300, client);
});

test("a wake waits for a late port on loopback, and for longer once the port has come back", async () => {
  await bootAsleep("stop");
  const application = [{ port: 3000, protocol: "tcp", families: [] }] as const;
  let client = connect();
  await world.run(6_000);
  for (const lateMs of [8_000, 20_000]) {
    checker.otherListeners = application;
    await expectServed(600, client);
    await expectAsleep();
    checker.otherListeners = [];
    world.killAgent(holder());
    await world.startAgent(holder());
    client = await expectHeld(lateMs);
  }
});

test("a random port does not delay a wake, and a port that never comes back delays one wake briefly", async () => {
  await bootAsleep("stop");
  for (const [ports, withinMs] of [
    [[9001], 150],
    [[9002], 150],
    [[], 3_500],
    [[], 150],
  ] as const) {
    checker.otherListeners = ports.map((port) => ({ port, protocol: "tcp", families: ["ipv4"] }));
    await expectServed(withinMs);
    await expectAsleep();
  }
});

test("a port that opens only on request delays two wakes, and later wakes still wait for the other ports", async () => {
  await bootAsleep("stop");
  const application = { port: 3000, protocol: "tcp", families: [] } as const;
  for (const withinMs of [150, 7_000, 17_000, 150, 150]) {
    checker.otherListeners = [application];
    await expectServed(withinMs);
    await world.run(1_200);
    checker.otherListeners = [application, { ...application, port: 9222 }];
    await expectAsleep();
    world.killAgent(holder());
    await world.startAgent(holder());
    await world.run(5_000);
  }
  checker.otherListeners = [];
  await expectHeld(10_000);
});

test.each([
  { name: "a download keeps the replica awake", bytes: 5_000, everyMs: 1_000, sleep: undefined },
  { name: "a heartbeat lets the replica sleep", bytes: 500, everyMs: 500, sleep: "asleep" },
  { name: "an occasional report lets the replica sleep", bytes: 50_000, everyMs: 2_500, sleep: "asleep" },
])("outgoing traffic: $name", async ({ bytes, everyMs, sleep }) => {
  await bootAsleep("freeze");
  await expectServed(100);
  for (let ms = 0; ms < 8_000; ms += everyMs) {
    for (const { clients } of holder().network.attachments.values()) clients.outgoingBytes += bytes;
    await world.run(everyMs);
  }
  expect((await replica()).sleep).toBe(sleep);
  await expectAsleep();
});

test("the CPU time and the traffic of a health check do not keep the replica awake", async () => {
  await boot(() => ({
    programOf: ([command]) => {
      if (command !== "check") return waitingProgram;
      container().cpuMicros += 50_000;
      for (const { clients } of holder().network.attachments.values()) clients.outgoingBytes += 30_000;
      return { ...waitingProgram, endsAfterMs: 50 };
    },
  }));
  const readiness = probeOf({ action: { kind: "exec", command: ["check"] }, periodMs: 500 });
  await declare({ sleep: policyOf("freeze"), template: server({ probes: { readiness } }) });
  await expectAsleep();
  const { cpuMicros } = container();
  await world.run(10_000);
  expect([cpuMicros > 100_000, container().cpuMicros]).toEqual([true, cpuMicros]);
});

test("the autoscaler counts sleeping replicas as idle, and keeps one", async () => {
  await boot();
  await declare({
    sleep: policyOf("stop"),
    template: templateOf("shop", 0),
    replicas: 3,
    scale: { min: 1, max: 3, cpuPercent: 50 },
  });
  await world.run(330_000);
  expect(await valueOf(agent().deployments.inspect(key))).toMatchObject({
    desired: 1,
    replicas: [{ sleep: "asleep" }],
  });
});

test("a replica on a fabric without holds serves, stays awake and says why", async () => {
  await boot(({ doubles }) => ({
    doubles: {
      fabric: (fabric, node) => Object.assign(doubles.fabric?.(fabric, node) ?? fabric, { holds: undefined }),
    },
  }));
  await declare({ sleep: policyOf("stop") });
  await world.run(20_000);
  expect(await replica()).toMatchObject({
    ready: true,
    problems: [{ message: expect.stringContaining("cannot hold clients") }],
  });
  await expectServed(0);
});

test("the checker reports a fabric that overlooks an open connection", async () => {
  await boot(({ doubles }) => ({
    doubles: {
      ...doubles,
      fabric: (fabric, node) => {
        defined(fabric.holds, "holds").idleMs = async (_, limitMs) => limitMs;
        return doubles.fabric?.(fabric, node) ?? fabric;
      },
    },
  }));
  await declare({ sleep: policyOf("stop") });
  await expectAsleep();
  connect();
  await world.run(5_000);
  expect(checker.violations.splice(0)).toEqual([expect.stringContaining("Z1")]);
});
