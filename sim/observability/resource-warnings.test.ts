/** Warnings about disks, volumes, saturation and throttling, from the measurement to the user. */
import { afterEach, describe, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { FilesystemUsage } from "../../src/model/usage/thresholds.ts";
import { warningKey } from "../../src/model/usage/warnings.ts";
import { problemsOf } from "../../src/model/problems/diagnosis.ts";
import { muster } from "../storage/command-line.ts";
import { CsiFleet, dbSpec } from "../storage/csi-harness.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { data, key, OneVolume } from "../storage/one-volume.ts";
import { startShared, volume } from "../storage/shared-copies-harness.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import { jobDefaults } from "../../src/model/jobs/job.ts";
import { isLong } from "../../test/rounds.ts";

const empty: FilesystemUsage = { id: "a", usedBytes: 1, freeBytes: 99, inodes: 100, freeInodes: 99 };
const full = { ...empty, usedBytes: 92, freeBytes: 8 };
const saturated = { cpuBusy: 1, cpuWait: 1, memoryUsed: 0, memoryWait: 0, diskBusy: 0, ioWait: 0 };
const all = "space,cpu; space data,throttled main";

/** Starts a throttled replica with a plain volume, on a saturated node with a nearly full disk. */
async function overload(fields: Partial<DeploymentSpec> = {}): Promise<SimulatedNode> {
  const spec = {
    ...key,
    replicas: 1,
    template: singleContainer({ image: "web", mounts: [data] }),
    ...fields,
  };
  await world.settle(agent().deployments.declare(spec, { requestId: "1", createOnly: false }), 10_000);
  await world.run(5_000);
  const { node } = defined(world.running()[0], "a replica");
  node.readers = { machineLoad: () => saturated, filesystemUsage: async () => full };
  containerOn(node).cpuDelays = () => ({
    cpuWaitMicros: world.clock.now() * 800,
    throttledPeriods: Math.floor(world.clock.now() / 100),
  });
  return node;
}

function containerOn({ machine }: SimulatedNode) {
  return defined(machine.all()[0], "a container");
}

/** Returns the warnings of the node and of the replica, as another node knows them. */
function warningsOf(node: SimulatedNode): string {
  const other = agentOf(
    defined(
      world.live.find((one) => one !== node),
      "another node",
    ),
  );
  const [promise] = other.cohorts()[0]?.state?.promises.values() ?? [];
  return [other.fleet.nodes().find(({ id }) => id === node.id), promise]
    .map((one) => one?.warnings?.map(warningKey).join())
    .join("; ");
}

describe("an overloaded node", () => {
  afterEach(closeWorld);

  test("shows its warnings in the commands and metrics, until the cause has gone", async () => {
    await bootWorld({ seed: 1, nodes: 3 });
    const node = await overload();
    await world.run(200_000);
    expect(warningsOf(node)).toBe(all);
    const nodes = await muster("nodes");
    expect(nodes.out).toContain("disk nearly full, CPU saturated");
    expect(nodes.errors).toContain(
      `warning: the disk of ${node.name} is nearly full; run muster image prune`,
    );
    const { out } = await muster("inspect db");
    expect(out).toContain("the disk of volume data is nearly full");
    expect(out).toContain("throttled by its CPU limit");
    expect((await muster("logs db --since 1h")).errors).toContain(`disk space is low on ${node.name}`);
    expect((await muster("stats")).out).toMatch(/ 80% +\d+%\n/);
    expect((await muster("scale db 1 --wait")).code).toBe(0);
    const metrics = await world.settle(agentOf(node).fleet.metrics(), 5_000);
    expect(metrics?.find(({ name }) => name === "muster_machine_warning")?.samples).toHaveLength(2);

    node.readers = { machineLoad: () => ({ ...saturated, cpuWait: 0 }), filesystemUsage: async () => empty };
    delete containerOn(node).cpuDelays;
    await world.run(320_000);
    expect(warningsOf(node)).toBe("; ");
  });

  test.each(isLong ? [{}, { viewSize: 4 }] : [{}])(
    "keeps its warnings while each agent restarts (%j)",
    async (options) => {
      await bootWorld({ seed: 2, nodes: 3, ...options });
      const node = await overload();
      expect(await world.until(() => warningsOf(node) === all, 300_000, 1_000)).toBe(true);
      const hasChanged = (): boolean => warningsOf(node) !== all;
      world.killAgent(node);
      void world.startAgent(node);
      expect(await world.until(hasChanged, 2_000, 1)).toBe(false);
      expect(await world.until(hasChanged, 100_000, 500)).toBe(false);
      for (const one of world.nodes) {
        await world.settle(world.stopForRestart(one), 30_000);
        void world.startAgent(one);
        await world.run(5_000);
        expect(warningsOf(node)).toBe(all);
      }
    },
  );

  test("reads a hung filesystem once, and still measures the others", async () => {
    await bootWorld({ seed: 3, nodes: 3 });
    const node = await overload();
    let reads = 0;
    node.readers = {
      filesystemUsage: async (path) => {
        if (path !== "volumes") return path === "images" ? { ...empty, id: "b", freeInodes: 0 } : empty;
        reads += 1;
        return new Promise(() => {});
      },
    };
    await world.run(200_000);
    expect([reads, warningsOf(node)]).toEqual([1, "inodes images; throttled main"]);
  });

  test.if(isLong)("does not warn of a throttled job", async () => {
    await bootWorld({ seed: 4, nodes: 3 });
    const node = await overload({
      job: jobDefaults,
      template: singleContainer({ image: "web" }, { restart: "never" }),
    });
    await world.run(200_000);
    expect([world.running().length, warningsOf(node)]).toEqual([1, "space,cpu; "]);
  });
});

/** Fills every mounted volume, but no node's disk. Returns the replicas' warnings. */
async function fillVolumes(fleet: World): Promise<unknown> {
  for (const node of fleet.nodes)
    node.readers = { filesystemUsage: async (path) => (path.startsWith("/") ? full : empty) };
  await fleet.run(100_000);
  return fleet.live.flatMap((node) =>
    agentOf(node)
      .reports()
      .flatMap(({ warnings = [] }) => warnings),
  );
}

const ofData = [{ kind: "space", subject: "data" }];

test.if(isLong)("a nearly full replicated volume has a warning", async () => {
  await using fleet = await OneVolume.start();
  expect(await fillVolumes(fleet.world)).toEqual(ofData);
});

test("a nearly full shared replicated volume has one warning for all its users", async () => {
  await using fleet = await startShared();
  expect(await fillVolumes(fleet.world)).toEqual(ofData);
  expect((await fleet.view(volume()))?.replicas[0]?.warnings).toEqual(ofData);
});

test("a nearly full CSI volume has a warning", async () => {
  await using fleet = new CsiFleet(1);
  await fleet.boot({ fences: true });
  await fleet.declare(dbSpec());
  expect(await fillVolumes(fleet.world)).toEqual(ofData);
});

test("a full shared volume is not also called nearly full", async () => {
  await using fleet = await startShared();
  for (const mount of fleet.primary.disks.mounts.values()) mount.freeInodes = 0;
  await fillVolumes(fleet.world);
  const problems = problemsOf(defined(await fleet.view(volume()), "a view"), { nowMs: 0 });
  expect(problems).toMatchObject([{ kind: "volume-warning", warning: "full" }]);
});
