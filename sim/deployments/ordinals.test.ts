/** Ordered replicas and the update strategies, with leader changes and lost machines. */
import { afterEach, describe, expect, test } from "bun:test";
import { problemsOf } from "../../src/model/problems/diagnosis.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import { agent, closeWorld, world } from "../storage/harness.ts";
import { Members } from "./members-harness.ts";

if (!isLong) console.log("skipped: most of these cases run only with LONG=1");
afterEach(closeWorld);

const ordered = { ordinals: "ordered", update: { maxUnavailable: "1", onFailure: "wait" } };
const inTurn = (slots: readonly number[], ...steps: readonly string[]): string[] =>
  slots.flatMap((slot) => steps.map((step) => `db-${slot} ${step}`));

describe.each(seeds(1, 3))("seed %d", (seed) => {
  test("ordered replicas start upwards, and update and stop downwards, across leader changes", async () => {
    const fleet = await Members.boot(seed);
    for (const [replicas, version, expected] of [
      [3, "a", inTurn([0, 1, 2], "starts", "ready")],
      [3, "b", inTurn([2, 1, 0], "stops", "ended", "starts", "ready")],
      [0, "b", inTurn([2, 1, 0], "stops", "ended")],
      [2, "b", inTurn([0, 1], "starts", "ready")],
    ] as const) {
      await fleet.apply(replicas, ordered, version);
      await fleet.run(1_100 * (seed % 3 || 3));
      await fleet.restartLeader();
      await fleet.until(() => fleet.events.length >= expected.length);
      expect(fleet.events.splice(0)).toEqual(expected);
      await fleet.run(2_000);
    }
  });

  test.skipIf(!isLong)("an ordered replica waits for the watch time of its predecessor", async () => {
    const fleet = await Members.boot(seed);
    await fleet.start(2, { ...ordered, update: { watch: "10s" } });
    const [first = 0, second = 0] = fleet.all.map(({ since }) => since);
    expect(second - first).toBeGreaterThan(13_000);
  });

  test.skipIf(!isLong)("replicas that are replaced together start in order", async () => {
    const fleet = await Members.boot(seed);
    await fleet.start(3, ordered);
    await fleet.replace(0, 1, 2);
    await fleet.until(() => fleet.events.includes("db-2 ready"));
    expect(fleet.events.filter((line) => /starts|ready/.test(line))).toEqual(
      inTurn([0, 1, 2], "starts", "ready"),
    );
  });

  test.skipIf(!isLong).each(["available", "exclusive"])(
    "%s members that need each other return after a power loss",
    async (guarantee) => {
      const fleet = await Members.boot(seed);
      await fleet.start(3, { ...ordered, guarantee });
      fleet.isHealthy = () => fleet.all.length === 3;
      const lost = fleet.nodeOf("db-2");
      for (const node of world.nodes) world.powerOff(node);
      await fleet.run(1_000);
      for (const node of world.nodes) if (node !== lost) void world.startAgent(node);
      await fleet.run(1_000);
      if (guarantee === "available") await world.settle(agent().fleet.confirmOff(), 30_000);
      await fleet.until(() => fleet.ready.length === 3);
    },
  );

  test.skipIf(!isLong)("a scale-down waits while a lower replica is not ready", async () => {
    const fleet = await Members.boot(seed);
    await fleet.start(3, ordered);
    fleet.isHealthy = (name) => name !== "db-0";
    await fleet.run(3_000);
    await fleet.apply(1, ordered);
    await fleet.run(10_000);
    expect(fleet.events).toEqual([]);
    fleet.isHealthy = () => true;
    await fleet.until(() => fleet.all.length === 1);
  });

  test("a scale-down frees the machine that an unschedulable lower replica needs, and then waits for it", async () => {
    const fleet = await Members.boot(seed);
    const fields = { ...ordered, resources: { cpu: "3" } };
    await fleet.start(3, fields);
    await fleet.drain(fleet.nodeOf("db-0"));
    await fleet.until(() => fleet.events.includes("db-0 ended"));
    await fleet.apply(1, fields);
    await fleet.until(() => fleet.events.includes("db-1 ended"));
    expect(fleet.events.slice(2)).toEqual([
      ...inTurn([2], "stops", "ended"),
      ...inTurn([0], "starts", "ready"),
      ...inTurn([1], "stops", "ended"),
    ]);
  });

  test("a scale-down ends although no machine may run the remaining replica", async () => {
    const fleet = await Members.boot(seed, 1);
    await fleet.start(3, ordered);
    await fleet.drain(world.node(1));
    await fleet.apply(1, ordered);
    await fleet.until(() => fleet.all.length === 0);
  });

  test("a scale-down keeps the last ready replica while the remaining one fits on no machine", async () => {
    const fleet = await Members.boot(seed);
    await fleet.start(3, ordered);
    const setAll = (to: "cordoned" | "open") =>
      world.settle(
        Promise.all(world.nodes.map(({ name }) => agent().fleet.availabilities.set(name, to))),
        5_000,
      );
    await setAll("cordoned");
    await fleet.drain(fleet.nodeOf("db-0"));
    await fleet.until(() => fleet.events.includes("db-0 ended"));
    await fleet.apply(1, ordered);
    await fleet.run(15_000);
    expect(fleet.ready.map(({ name }) => name)).toEqual(["db-1"]);
    await setAll("open");
    await fleet.until(() => fleet.events.includes("db-1 ended"));
    expect(fleet.fewestReady).toBe(1);
  });

  test.skipIf(!isLong)("a scale-down waits while a lower replica waits for its data", async () => {
    const fleet = await Members.boot(seed);
    const fields = { ...ordered, mounts: [{ volume: "data", target: "/data", perReplica: "true" }] };
    await fleet.start(3, fields);
    world.powerOff(fleet.nodeOf("db-0"));
    await fleet.run(15_000);
    await fleet.apply(1, fields);
    await fleet.run(15_000);
    expect(fleet.events).toEqual(["db-0 ended"]);
  });

  test.skipIf(!isLong)("a new version replaces a first replica that never became ready", async () => {
    const fleet = await Members.boot(seed);
    fleet.isHealthy = () => fleet.all[0]?.version === "b";
    await fleet.apply(3, ordered);
    await fleet.run(8_000);
    await fleet.apply(3, ordered, "b");
    await fleet.until(() => fleet.versions === "bbb");
  });

  test.skipIf(!isLong)("an update stops no member while another waits for its data", async () => {
    const fleet = await Members.boot(seed);
    const fields = { ...ordered, mounts: [{ volume: "data", target: "/data", perReplica: "true" }] };
    await fleet.start(3, fields);
    const lost = fleet.nodeOf("db-0");
    world.powerOff(lost);
    await fleet.run(15_000);
    await fleet.apply(3, fields, "b");
    await fleet.run(15_000);
    expect(fleet.events).toEqual(["db-0 ended"]);
    void world.startAgent(lost);
    await fleet.until(() => fleet.versions === "bbb");
  });

  test("recreate ends all old replicas first, also with a scale-up and a leader change", async () => {
    const fleet = await Members.boot(seed);
    const fields = { update: { strategy: "recreate" } };
    await fleet.start(2, fields);
    await fleet.apply(3, fields, "b");
    await fleet.run(500);
    await fleet.restartLeader();
    await fleet.until(() => fleet.versions === "bbb");
    expect(fleet.events.join()).not.toMatch(/starts.*ended/);
  });

  test.skipIf(!isLong)("recreate proceeds if a new replica needs the capacity of two old ones", async () => {
    const fleet = await Members.boot(seed, 1);
    const update = { strategy: "recreate" };
    await fleet.start(3, { update, resources: { cpu: "1.2" } });
    await fleet.apply(2, { update, resources: { cpu: "3" } }, "b");
    await fleet.until(() => fleet.versions === "b");
  });

  test.skipIf(!isLong)(
    "the manual strategy updates only new instances, and not a replica that returns after a reboot",
    async () => {
      const fleet = await Members.boot(seed);
      const fields = {
        ...ordered,
        update: { strategy: "manual" },
        mounts: [{ volume: "data", target: "/data", perReplica: "true" }],
      };
      await fleet.start(2, fields);
      await fleet.apply(2, fields, "b");
      await fleet.run(5_000);
      expect([fleet.events, problemsOf(await fleet.view(), { nowMs: 0 })]).toEqual([[], []]);
      await fleet.replace(1);
      await fleet.apply(3, fields, "b");
      await fleet.until(() => fleet.versions === "abb");
      const node = fleet.nodeOf("db-0");
      world.powerOff(node);
      await fleet.run(30_000);
      void world.startAgent(node);
      await fleet.until(() => fleet.versions === "abb");
    },
  );

  test.skipIf(!isLong)(
    "replicas below the partition keep the earlier version across a scale to zero",
    async () => {
      const fleet = await Members.boot(seed);
      const fields = { ...ordered, update: { partition: "1" } };
      await fleet.start(2, fields);
      await fleet.apply(0, fields, "b");
      await fleet.run(10_000);
      await fleet.apply(2, fields, "b");
      await fleet.until(() => fleet.ready.length === 2);
      expect(fleet.versions).toBe("ab");
    },
  );

  test.skipIf(!isLong)("returning to the earlier version replaces a replica of a broken update", async () => {
    const fleet = await Members.boot(seed);
    await fleet.start(3, ordered);
    fleet.isHealthy = (name) => fleet.all.some((one) => one.name === name && one.version === "a");
    await fleet.apply(3, ordered, "b");
    await fleet.run(10_000);
    await fleet.apply(3, ordered, "a");
    await fleet.until(() => fleet.versions === "aaa");
    expect(fleet.fewestReady).toBe(2);
  });

  test.skipIf(!isLong)(
    "replicas below the partition get the earlier version after a scale-up, a replacement and a failover",
    async () => {
      const fleet = await Members.boot(seed);
      const from = (partition: string) => ({ ...ordered, update: { partition } });
      await fleet.start(1, ordered);
      await fleet.apply(3, from("2"), "b");
      await fleet.until(() => fleet.versions === "aab");
      await fleet.run(13_000);
      expect((await fleet.view()).rollout?.status).toBe("done");
      await fleet.apply(3, from("2"), "c");
      await fleet.replace(0, 1);
      await fleet.restartLeader();
      await fleet.until(() => fleet.versions === "aac");
      world.powerOff(fleet.nodeOf("db-0"));
      await world.settle(agent().fleet.confirmOff(), 30_000);
      await fleet.until(() => fleet.versions === "aac");
      await fleet.apply(3, from("1"), "c");
      await fleet.until(() => fleet.versions === "acc");
      await fleet.apply(3, from("0"), "c");
      await fleet.until(() => fleet.versions === "ccc");
    },
  );
});
