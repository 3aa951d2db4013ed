/**
 * Tests that each checker can fail. Each test runs a fleet with one faulty component and expects a violation.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { CohortRecord } from "../../src/model/cohort/cohort-record.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import type { Overlay, OverlayService } from "../../src/ports/overlay.ts";
import type { Store } from "../../src/ports/store.ts";
import { activity, changes, difference, replicatedActivity } from "./convergence.ts";
import { CohortCreations, type WatchedFleet } from "./cohort-creations.ts";
import { imageDifference } from "./images.ts";
import { NetworkChecker, networkDifference } from "./network.ts";
import { QuietChecker } from "./quiet.ts";
import { SafetyChecker } from "./safety.ts";
import { WriteLedger } from "./writes.ts";
import { templateOf } from "../workloads/profile.ts";
import { VirtualClock } from "../world/virtual-clock.ts";
import { lanLink, World, type Doubles } from "../world/world.ts";

interface Rig {
  readonly world: World;
  readonly ledger: WriteLedger;
  readonly safety: SafetyChecker;
}

/** Runs `play` on a three-node fleet with one deployment of three replicas. */
async function withFleet(doubles: Doubles, play: (rig: Rig) => Promise<void>): Promise<void> {
  const world = new World({
    seed: 7,
    nodes: 3,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    doubles,
  });
  try {
    const rig = { world, ledger: new WriteLedger(world), safety: new SafetyChecker(world) };
    await world.boot();
    const spec = { namespace: "default", name: "web", replicas: 3, template: templateOf("web", 0) };
    await write(rig, "r1", "declare 3 v0", async (agent) =>
      agent.deployments.declare(spec, { requestId: "r1", createOnly: false }),
    );
    // The cohort's members are created shortly after the response.
    const areMade = (): boolean => world.live.every(({ agent }) => agent?.cohorts().length === 1);
    expect(await world.until(areMade, 5_000)).toBe(true);
    await play(rig);
  } finally {
    await world.close();
  }
}

type Agent = NonNullable<World["nodes"][number]["agent"]>;

async function write(
  { world, ledger }: Rig,
  requestId: string,
  what: string,
  act: (agent: Agent) => ReturnType<Agent["deployments"]["declare"]>,
): Promise<void> {
  const { agent } = world.node(1);
  if (agent === undefined) throw new Error("the first node is up");
  ledger.sent(requestId, "web", what);
  const outcome = await world.settle(act(agent), 10_000);
  if (outcome?.ok !== true) throw new Error(`${requestId}: ${JSON.stringify(outcome)}`);
  ledger.acknowledged(requestId, outcome.value);
}

const key = { namespace: "default", name: "web" };
const scaled = async (rig: Rig, requestId: string, replicas: number): Promise<void> =>
  write(rig, requestId, `scale ${replicas}`, async (agent) =>
    agent.deployments.scale(key, replicas, { requestId }),
  );

test("a healthy fleet has no violations", async () => {
  await withFleet({}, async ({ world, ledger, safety }) => {
    expect(await world.until(() => difference(world, ledger, ["web"]) === undefined, 10_000)).toBe(true);
    const before = activity(world);
    const quiet = new QuietChecker(world);
    await world.run(10_000);
    safety.check();
    await ledger.checkFinal(["web"]);
    expect(changes(before, activity(world))).toBe("");
    expect([...safety.violations, ...ledger.violations, ...quiet.violations(), ...world.failures]).toEqual(
      [],
    );
  });
});

test("W1 detects a runtime that starts every container twice", async () => {
  const twice = (runtime: ContainerRuntime): ContainerRuntime => ({
    ...runtime,
    create: async (spec) => {
      await runtime.create(spec);
      await runtime.create({ ...spec, id: `${spec.id}-twin` });
    },
    start: async (id) => {
      await runtime.start(id);
      await runtime.start(`${id}-twin`);
    },
  });
  await withFleet({ runtime: twice }, async ({ world, safety }) => {
    await world.until(() => {
      safety.check();
      return safety.violations.length > 0;
    }, 5_000);
    expect(safety.violations[0]).toContain("W1");
  });
});

test("convergence detects a runtime that never stops containers", async () => {
  const stubborn = (runtime: ContainerRuntime): ContainerRuntime => ({
    ...runtime,
    signal: async () => {},
    remove: async () => {},
  });
  await withFleet({ runtime: stubborn }, async (rig) => {
    const { world, ledger } = rig;
    await world.until(() => difference(world, ledger, ["web"]) === undefined, 10_000);
    await scaled(rig, "r2", 1);
    await world.run(30_000);
    expect(difference(world, ledger, ["web"])).toContain("web");
  });
});

test("X1 detects disks that lose acknowledged log entries", async () => {
  const forgetful = (store: Store): Store => ({
    commit: async (writes) => store.commit(writes.filter(({ kind }) => kind !== "append")),
    get: async (table, at) => store.get(table, at),
    scan: async (table) => store.scan(table),
    readLog: async (group) => store.readLog(group),
    hasFreeSpace: () => store.hasFreeSpace(),
    availableBytes: () => Infinity,
    close: async () => store.close(),
  });
  await withFleet({ store: forgetful }, async (rig) => {
    const { world, ledger } = rig;
    await scaled(rig, "r2", 5);
    for (const node of world.nodes) world.powerOff(node);
    for (const node of world.nodes) await world.startAgent(node);
    await world.until(() => ledger.activeCohort("web") !== undefined, 10_000);
    await ledger.checkFinal(["web"]);
    expect(ledger.violations.join()).toContain("X1");
  });
});

test("X1 detects an acknowledged write that is in no log, or at another index", async () => {
  await withFleet({}, async (rig) => {
    const { ledger } = rig;
    ledger.sent("r2", "web", "scale 9");
    ledger.acknowledged("r2", { index: 9, epoch: 1 });
    await scaled(rig, "r3", 4);
    ledger.acknowledged("r3", { index: 999, epoch: 1 });
    await ledger.checkFinal(["web"]);
    expect(ledger.violations.join()).toContain("r2 (scale 9)");
    expect(ledger.violations.join()).toContain("r3 (scale 4)");
  });
});

test("X2 detects writes that are logged in a different order than their users observed", async () => {
  await withFleet({}, async (rig) => {
    const { world, ledger } = rig;
    await scaled(rig, "r2", 4);
    await world.run(100);
    ledger.sent("r1", "web", "declare 3 v0");
    ledger.acknowledged("r1", { index: 1, epoch: 1 });
    await ledger.checkFinal(["web"]);
    expect(ledger.violations.join()).toContain("X2");
  });
});

test("X4: a new cohort could have known of an existing one only if the fleet was fully connected", () => {
  const cohortRecordOf = (group: string): CohortRecord => ({
    ...{ deployment: "d", namespace: "default", name: "web", group, epoch: 1, version: 1 },
    ...{ founder: "a", voters: ["a"], deleted: false },
  });
  const fleets = [
    { isConnected: true, status: "alive", couldHear: true },
    { isConnected: false, status: "alive", couldHear: false },
    // The partition has healed, but the sides still consider each other dead.
    { isConnected: true, status: "dead", couldHear: false },
  ] as const;
  for (const { isConnected, status, couldHear } of fleets) {
    const led: { record: CohortRecord; isCurrentLeader: boolean }[] = [];
    const life = { isStopped: false };
    let now = 0;
    const agentOf = (self: string) => ({
      cohorts: () => led,
      fleet: {
        nodes: () => ["a", "b"].map((id) => ({ id, status: id === self ? ("alive" as const) : status })),
      },
    });
    const fleet: WatchedFleet = {
      clock: { now: () => now },
      live: ["a", "b"].map((id) => ({ id, life, disk: { isFull: false }, agent: agentOf(id) })),
      net: { link: { loss: 0 }, isConnected: () => isConnected },
    };
    const beginnings = new CohortCreations(fleet);
    for (const group of ["d.1.00000001", "d.1.00000002"]) {
      now += 1_000;
      led.push({ record: cohortRecordOf(group), isCurrentLeader: true });
      beginnings.observe();
    }
    expect(beginnings.couldHaveKnown("d.1.00000002", "d.1.00000001")).toBe(couldHear);
    expect(beginnings.couldHaveKnown("d.1.00000001", "d.1.00000002")).toBe(false);
  }
});

test("X5 detects a leader whose read misses an acknowledged write", async () => {
  await withFleet({}, async (rig) => {
    const { world, ledger } = rig;
    await scaled(rig, "r2", 4);
    const group = ledger.activeCohort("web")?.group ?? "";
    ledger.read({ group, epoch: 1, index: 1, requestedAt: world.clock.now() });
    await ledger.checkFinal(["web"]);
    expect(ledger.violations.join()).toContain("X5: r2");
  });
});

test("a machine whose deadline is always now does not hang the simulator", () => {
  const clock = new VirtualClock();
  const again = (): void => void clock.at(clock.now(), again);
  clock.at(1, again);
  const run = (): void => {
    while (clock.advance(10));
  };
  expect(run).toThrow("virtual time is stuck at 1 ms");
});

test("X1 detects a deployment that disappears without a delete request", async () => {
  await withFleet({}, async ({ world, ledger }) => {
    await world.run(1_000);
    for (const node of world.nodes) world.powerOff(node);
    await ledger.checkFinal(["web"]);
    expect(ledger.violations.join()).toContain("without a delete request");
  });
});

test("X1 accepts a deletion in a restored log that is shorter than the lost one", async () => {
  await withFleet({}, async (rig) => {
    const { world, ledger } = rig;
    await world.run(2_000);
    const images = world.nodes.map((node) => ({ node, image: node.disk.image() }));
    const takenAt = world.clock.now();
    for (let at = 0; at < 40; at++) await scaled(rig, `lost${at}`, 1 + (at % 2));
    for (const node of world.nodes) world.powerOff(node);
    for (const { node, image } of images) node.disk.restore(image);
    for (const node of world.nodes) await world.startAgent(node);
    await world.run(10_000);
    await write(rig, "r2", "delete", async (agent) => agent.deployments.delete(key, { requestId: "r2" }));
    await world.run(5_000);
    ledger.markRestoredSince("web", takenAt);
    await ledger.checkFinal(["web"]);
    expect(ledger.violations).toEqual([]);
  });
});

test("convergence accepts a follower that applies the last entry after its leader (seed 122700890)", async () => {
  await withFleet({}, async ({ world, ledger }) => {
    await world.run(10_000);
    const indexes = (): Set<number | undefined> =>
      new Set(world.live.map(({ agent }) => agent?.cohorts()[0]?.state?.index));
    expect(difference(world, ledger, ["web"])).toBeUndefined();
    // The request adds a log entry but changes no replica.
    const request = defined(world.node(1).agent, "the first node's agent").deployments.scale(key, 3, {
      requestId: "r2",
    });
    expect(await world.until(() => indexes().size > 1, 5_000, 0.1)).toBe(true);
    const before = await replicatedActivity(world, 5_000);
    await world.settle(request, 5_000);
    await world.run(10_000);
    expect(changes(before, activity(world))).toBe("");
  });
});

test("convergence detects a replica whose process keeps exiting", async () => {
  await withFleet({}, async ({ world, ledger }) => {
    await world.until(() => difference(world, ledger, ["web"]) === undefined, 10_000);
    const before = activity(world);
    for (const { node, promise } of world.running())
      for (const { spec } of node.machine.all())
        if (spec.labels["muster.promise"] === promise) node.machine.end(spec.id, 1);
    await world.run(500);
    expect(changes(before, activity(world))).not.toBe("");
  });
});

test("Q1 detects a node that sends too many messages", async () => {
  await withFleet({}, async ({ world }) => {
    const quiet = new QuietChecker(world);
    await world.run(5_000);
    world.node(2).traffic.posts += 1_000;
    expect(quiet.violations().join()).toContain("Q1: n2");
  });
});

test("W5 detects a container without a promise", async () => {
  const blind = (runtime: ContainerRuntime): ContainerRuntime => ({ ...runtime, list: async () => [] });
  await withFleet({ runtime: blind }, async ({ world, safety }) => {
    await world.run(3_000);
    const [running] = world.running();
    const container = running?.node.machine.all()[0];
    if (running === undefined || container === undefined) throw new Error("something runs");
    const labels = { ...container.spec.labels, "muster.promise": "nobody.1.00000000/1" };
    running.node.machine.create({ ...container.spec, id: "stray", labels });
    const stray = running.node.machine.get("stray");
    if (stray !== undefined) running.node.machine.start(stray);
    await world.until(() => {
      safety.check();
      return safety.violations.length > 0;
    }, 30_000);
    expect(safety.violations[0]).toContain("W5");
  });
});

/** Wraps an overlay so that it never stops routing to a replica. */
function clinging(overlay: Overlay): Overlay {
  const known = new Map<string, OverlayService["replicas"]>();
  return {
    ...overlay,
    setService: async (service) => {
      const before = known.get(service.deployment) ?? [];
      const added = service.replicas.filter(({ replica }) => before.every((one) => one.replica !== replica));
      const replicas = [...before, ...added];
      known.set(service.deployment, replicas);
      return overlay.setService({ ...service, replicas });
    },
  };
}

test("N2 detects wrong allow lists, private deployments and open namespaces in the kernel", async () => {
  await withFleet({}, async ({ world, ledger }) => {
    const output = (): string | undefined => networkDifference(world, ledger, ["web"]);
    expect(await world.until(() => output() === undefined, 10_000)).toBe(true);
    const { agent, routes } = world.node(1);
    await world.settle(defined(agent, "an agent").network.resolve("web", "default"), 5_000);
    const [service] = routes.services.values();
    routes.services.set(defined(service, "a service").deployment, {
      ...defined(service, "it"),
      allow: ["a/b"],
    });
    expect(output()).toBe("n1 allows [a/b] to reach default/web, expected []");
    routes.privateDeployments = ["default/web"];
    expect(output()).toBe("n1 has the private deployments [default/web], expected []");
    routes.privateDeployments = [];
    routes.openNamespaces = ["shop"];
    expect(output()).toMatch(/^open namespaces: \[shop\] on n1, \[\] on n/);
  });
});

test("N1 and N2 detect an overlay that routes to replicas that are gone", async () => {
  for (const overlay of [undefined, clinging]) {
    await withFleet(overlay === undefined ? {} : { overlay }, async ({ world, ledger }) => {
      const network = new NetworkChecker(world);
      const isComplete = (): boolean => difference(world, ledger, ["web"]) === undefined;
      expect(await world.until(isComplete, 10_000)).toBe(true);
      const { agent } = world.node(1);
      await world.settle(defined(agent, "an agent").network.resolve("web", "default"), 5_000);
      expect(networkDifference(world, ledger, ["web"])).toBeUndefined();
      world.powerOff(world.node(3));
      for (let polls = 0; polls < 20; polls += 1) {
        await world.run(250);
        network.check();
      }
      ledger.observe();
      expect(await world.until(isComplete, 10_000)).toBe(true);
      const output = [...network.violations, networkDifference(world, ledger, ["web"]) ?? ""].join("\n");
      if (overlay === undefined) expect(output).toBe("");
      else
        expect(output).toMatch(
          /N1: n1 routes default\/web to n3, which it considers dead[^]*\nn1 routes default\/web to \[/,
        );
    });
  }
});

test("V1 detects a runtime that creates containers from the wrong image", async () => {
  const runtime = (inner: ContainerRuntime): ContainerRuntime =>
    new Proxy(inner, {
      get: (target, name: keyof ContainerRuntime) =>
        name === "create"
          ? (spec: Parameters<ContainerRuntime["create"]>[0]) =>
              target.create({ ...spec, layers: ["/other"] })
          : target[name]?.bind(target),
    });
  await withFleet({ runtime }, async ({ world, ledger }) => {
    await world.run(2_000);
    ledger.observe();
    expect(imageDifference(world, ledger, ["web"])).toContain("V1: ");
  });
});
