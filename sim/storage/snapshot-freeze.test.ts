/** The freeze for a snapshot of plain volumes (B1 and B2), and the events that can meet it. */
import { afterEach, expect, test } from "bun:test";
import { sentBytesPerMs } from "../../src/adapters/volumes/memory-copier.ts";
import { probeOf } from "../../src/core/supervisor/testing/simulated-terms.ts";
import { defined } from "../../src/model/assert.ts";
import { sleepModes } from "../../src/model/deployment/sleep.ts";
import type { DeploymentSpec, Mount } from "../../src/model/deployment/spec.ts";
import { isFinished, type SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import { pause } from "../../src/ports/clock.ts";
import {
  agent,
  boot,
  closeWorld,
  connect,
  container,
  declare,
  expectAsleep,
  expectServed,
  key,
  policyOf,
  replica,
  server,
  valueOf,
  world,
} from "../deployments/sleep-harness.ts";

afterEach(closeWorld);

const own = { kind: "volume", volume: "data", target: "/data", readOnly: false } satisfies Mount;
const shared = { ...own, volume: "uploads", target: "/uploads", shared: true } satisfies Mount;
const template = server({ mounts: [own, shared] });
const containers = () => world.node(1).machine.all();
/** Returns the deployment of each frozen container. */
const frozen = () => containers().flatMap(({ isFrozen, spec }) => (isFrozen ? spec.id.split("-", 1) : []));
const running = () => containers().filter(({ status }) => status.phase === "running");
let volumes: readonly Map<string, string>[];
let onFreeze: () => void;

async function start(more: Partial<DeploymentSpec> = {}): Promise<void> {
  onFreeze = () => {};
  await boot(({ doubles }) => ({
    nodes: 1,
    doubles: {
      ...doubles,
      runtime: (runtime) => ({
        ...runtime,
        freezeFor: (...args) => (onFreeze(), runtime.freezeFor(...args)),
        copyIn: async (_id, _path, archive) => void (await Array.fromAsync(archive)),
      }),
      // A probe is nearly always in flight, and times out in a frozen container.
      prober: (prober) => ({
        probe: async (...args) => {
          await pause(world.clock, 400);
          if (frozen().length > 0) await pause(world.clock, 1_000);
          return prober.probe(...args);
        },
      }),
    },
  }));
  await declare({ template, ...more });
  await world.run(3_000);
  volumes = (container().spec.mounts ?? []).flatMap((mount) =>
    mount.kind === "bind" ? (world.node(1).volumes.filesAt(mount.source) ?? []) : [],
  );
  expect(volumes).toHaveLength(2);
}

/** Changes so much data that the next pass takes `passMs`. */
function write(passMs: number): void {
  volumes[0]?.set("large", String(world.clock.now()).padEnd(passMs * sentBytesPerMs));
}

async function take(withinMs = 100_000): Promise<SnapshotOperation> {
  return defined(await world.settle(agent().snapshots.take({ of: key, withinMs }, {}), 5_000), "a response");
}

/** Returns at the beginning of a last pass that takes `passMs`. */
async function takeUntilFrozen(passMs: number, withinMs?: number): Promise<SnapshotOperation> {
  onFreeze = () => write(passMs);
  const begun = await take(withinMs);
  await world.run(500);
  expect(await stateOf(begun)).toMatchObject({ stage: "frozen" });
  return begun;
}

async function stateOf(begun: SnapshotOperation): Promise<SnapshotOperation> {
  return defined(await world.settle(agent().snapshots.operation(begun), 5_000), "a response");
}

/** Returns "done", or the error. */
async function resultOf(begun: SnapshotOperation): Promise<string> {
  for (let count = 0; count < 200 && !isFinished(await stateOf(begun)); count++) await world.run(500);
  const { stage, problem } = await stateOf(begun);
  expect(world.node(1).volumes.snapshots.get(begun.id)?.record !== undefined).toBe(stage === "done");
  return problem?.message ?? stage;
}

test("a snapshot has one state of two volumes that change constantly", async () => {
  await start();
  world.afterEvent = () => {
    if (frozen().length === 0) for (const files of volumes) files.set("time", String(world.clock.now()));
  };
  const begun = await take();
  expect(await resultOf(begun)).toBe("done");
  const copies = world.node(1).volumes.snapshots.get(begun.id)?.volumes;
  expect(copies?.get("data")?.get("time")).toBe(defined(copies?.get("uploads")?.get("time"), "a file"));
});

test("every container of every writer is frozen, and only unrelated containers start meanwhile", async () => {
  await start();
  const [writer, reader] = [
    server({ mounts: [shared] }),
    server({ mounts: [{ ...shared, readOnly: true }] }),
  ];
  const second = server({ name: "second", ports: [] }).containers;
  await declare({ name: "pair", template: { ...writer, containers: [...writer.containers, ...second] } });
  await declare({
    name: "init",
    template: {
      ...server(),
      initContainers: server({ name: "init", ports: [], mounts: [shared] }).containers,
    },
  });
  await declare({ name: "reader", template: reader });
  await world.run(3_000);
  const begun = await takeUntilFrozen(20_000);
  expect(frozen().toSorted()).toEqual(["init", "pair", "pair", "web"]);
  await declare({ name: "late-writer", template: writer });
  await declare({ name: "late-reader", template: reader });
  await declare({ name: "unrelated" });
  await world.run(5_000);
  expect(containers().slice(5)).toMatchObject([{ spec: { id: expect.stringContaining("unrelated") } }]);
  expect(await resultOf(begun)).toBe("done");
  await world.run(2_000);
  expect([frozen().length, running().length]).toEqual([0, 8]);
});

test("an exclusive replica with strict probes stays ready through a long freeze", async () => {
  const probe = probeOf({ failureThreshold: 1, periodMs: 100 });
  await start({
    guarantee: "exclusive",
    template: server({ mounts: [own, shared], probes: { liveness: probe, readiness: probe } }),
  });
  const readiness = new Set<boolean | undefined>();
  world.afterEvent = () => void readiness.add(agent().reports()[0]?.ready);
  expect(await resultOf(await takeUntilFrozen(60_000))).toBe("done");
  await world.run(3_000);
  expect([...readiness]).toEqual([true]);
  expect(await replica()).toMatchObject({ restarts: 0 });
});

test.each([...sleepModes])("a snapshot does not wake a replica with sleep: %s", async (mode) => {
  await start({ sleep: policyOf(mode) });
  await expectAsleep();
  const states = new Set<string>();
  world.afterEvent = () => void states.add(`${container().status.phase} ${container().isFrozen}`);
  expect(await resultOf(await take())).toBe("done");
  expect(states.size).toBe(1);
});

test("a wake waits for the last pass", async () => {
  await start({ sleep: policyOf("freeze") });
  await expectAsleep();
  const begun = await takeUntilFrozen(4_000);
  const client = connect();
  await world.run(2_000);
  expect(frozen()).toEqual(["web"]);
  await expectServed(3_000, client);
  expect(await resultOf(begun)).toBe("done");
});

test.each([{}, { sleep: policyOf("freeze") }])(
  "a stop is graceful, and fails the snapshot: %j",
  async (more) => {
    await start(more);
    await world.run(8_000);
    const [begun, stopped] = [await takeUntilFrozen(60_000), container()];
    await declare({ template, ...more, replicas: 0 });
    await world.run(10_000);
    expect([stopped.signals, running()]).toEqual([[15], []]);
    expect(await resultOf(begun)).toContain("default/web had to stop");
  },
);

test("an early thaw, the limit and a cancellation each fail the snapshot, and leave nothing frozen", async () => {
  await start();
  const thawed = await takeUntilFrozen(2_000);
  world.node(1).machine.thaw(container().spec.id);
  expect(await resultOf(thawed)).toContain("was thawed");

  write(0);
  const late = await takeUntilFrozen(60_000, 2_000);
  await world.run(1_700);
  expect(frozen()).toEqual([]);
  expect(await resultOf(late)).toContain("reached the limit of 2 s");

  write(0);
  const cancelled = await takeUntilFrozen(60_000);
  await world.settle(agent().snapshots.cancel(cancelled, {}), 1_000);
  await world.run(100);
  expect(frozen()).toEqual([]);
  expect(await resultOf(cancelled)).toContain("cancel");
});

test("nothing is frozen if the live passes exceed the limit, which does not apply to a stopped deployment", async () => {
  await start();
  let freezes = 0;
  onFreeze = () => freezes++;
  world.afterEvent = () => write(200);
  expect(await resultOf(await take(100))).toMatch(/about 0\.2\d* s, and the limit is 0\.1 s/);
  await declare({ template, replicas: 0 });
  await world.run(10_000);
  expect(await resultOf(await take(100))).toBe("done");
  expect(freezes).toBe(0);
});

test("a freeze waits for a file copy, and a file copy and a command wait for the thaw", async () => {
  await start();
  const seen: number[] = [];
  async function* archive(): AsyncGenerator<Uint8Array> {
    for (let count = 0; count < 20; count++) {
      seen.push(frozen().length);
      await pause(world.clock, 500);
      yield new Uint8Array(1);
    }
  }
  const copy = () => agent().containers.copyIn(key, {}, { path: "/data", archive: archive() });
  void copy();
  await world.run(500);
  onFreeze = () => write(3_000);
  const begun = await take(4_000);
  await world.until(() => frozen().length > 0, 15_000);
  const second = copy();
  (await valueOf(agent().containers.exec(key, {}, { args: ["sh"], env: [] }))).kill();
  await world.settle(second, 15_000);
  expect(await resultOf(begun)).toBe("done");
  expect(seen).toEqual(Array.from({ length: 40 }, () => 0));
});

test("an unknown runtime is refused only while it runs", async () => {
  const unknown = { ...template, runtime: "kata" };
  await start({ template: unknown });
  const refusal = agent().snapshots.take({ of: key }, {}).catch(String);
  expect(await world.settle(refusal, 5_000)).toContain("its runtime kata cannot be frozen");
  await declare({ template: unknown, replicas: 0 });
  await world.run(10_000);
  expect(await resultOf(await take())).toBe("done");
});

test("a writer is frozen if its own volume has become the shared volume of the snapshot", async () => {
  await start();
  const sharing = { ...own, shared: true } as const;
  await declare({ template: server({ mounts: [sharing, shared] }) });
  await declare({ name: "other", template: server({ mounts: [sharing] }) });
  await world.run(15_000);
  await declare({ template });
  await world.run(15_000);
  for (const of of [key, { namespace: "default", volume: "data" }]) {
    onFreeze = () => write(2_000);
    const begun = defined(await world.settle(agent().snapshots.take({ of }, {}), 5_000), "a response");
    await world.until(() => frozen().length === 2, 5_000);
    expect(frozen().toSorted()).toEqual(["other", "web"]);
    expect(await resultOf(begun)).toBe("done");
  }
});

test("a volume that no container has created yet is left out, with a note", async () => {
  await start();
  await declare({
    template: server({ mounts: [own, { ...own, volume: "new", target: "/new" }] }),
    replicas: 0,
  });
  await world.run(10_000);
  const begun = await take();
  expect(await resultOf(begun)).toBe("done");
  expect((await stateOf(begun)).notes).toEqual([expect.stringContaining("the volume new")]);
});
