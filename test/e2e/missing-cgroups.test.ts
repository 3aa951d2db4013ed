/** A machine whose kernel lacks cgroup controllers, as Raspberry Pi OS lacks `memory`. The lab unmounts them. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { readCgroupTree } from "../../src/adapters/runtimes/monitored/cgroups/cgroups.ts";
import type { ContainerRate } from "../../src/model/usage/usage-rates.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { vmGuest } from "../vm-guest.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const { isV2, controllers } = readCgroupTree();
if (isV2) console.warn("skipped missing cgroup controllers: only cgroup v1 can unmount a controller");

describe.skipIf(isV2 || !canRun("missing cgroup controllers", [...missingTools(), "crun"]))(
  "without the controllers memory, cpu, pids, blkio and freezer",
  () => {
    let fleet: Fleet;
    beforeAll(async () => {
      fleet = await Fleet.up("cgroups", 1, { flags: isLong ? ["--vm-dir", await vmGuest()] : [] });
      await fleet.lab("kill-agent", "n1");
      // cpuset stays: crun writes to that hierarchy as long as /proc/self/cgroup lists it.
      const names = ["memory", "cpu", "cpuacct", "pids", "blkio", "freezer"];
      for (const mount of new Set(names.flatMap((name) => controllers.get(name) ?? [])))
        await fleet.lab("exec", "n1", "--", "umount", "--lazy", mount);
      await fleet.lab("start-agent", "n1");
    });
    afterAll(async () => fleet?.down());

    test.each(["runc", "crun", "process"])("a replica with limits runs under %s", async (runtime) => {
      const manifest = {
        ...{ name: runtime, runtime, resources: { memory: "32Mi", cpu: "100m" } },
        ...(runtime === "process"
          ? { image: "none", command: ["/bin/sleep", "3600"] }
          : { image: fleet.image }),
      };
      const applied = await fleet.withInput("n1", JSON.stringify(manifest), "apply", "-f", "-", "--wait");
      expect(applied).toMatchObject({ code: 0 });
      const [usage] = await fleet.json<ContainerRate[]>("n1", "stats", runtime);
      expect(usage).toMatchObject({ isMemoryUnknown: true, memoryLimitBytes: 0 });
      expect(usage?.pids).toBeGreaterThan(0);
    });

    test("memory use is unknown in the tables, and absent from the metrics", async () => {
      expect(await fleet.text("n1", "stats", "runc")).toContain("unknown");
      expect(await fleet.text("n1", "top")).toContain("unknown");
      const metrics = await (
        await fetch("http://muster/metrics", { unix: join(fleet.dataDirectory("n1"), "muster.sock") })
      ).text();
      expect(metrics).toMatch(/^muster_container_cpu\w+\{/m);
      expect(metrics).not.toMatch(/^muster_container_memory\w+\{/m);
    });

    test.each(["status", "ps", "nodes"])("%s names each controller and the remedy", async (command) => {
      const { out, errors } = await fleet.on("n1", command);
      for (const text of [
        "no memory controller",
        "no cpu controller",
        "no pids controller",
        "cgroup_enable=memory",
      ])
        expect(out + errors).toContain(text);
    });

    test.if(isLong)("a VM runs, and its own kernel measures and limits its memory", async () => {
      await fleet.text(
        "n1",
        "run",
        fleet.image,
        "--name=vm",
        "--runtime=vm",
        "--memory=32Mi",
        "--cpu=500m",
        "--wait",
        "--timeout=8m",
      );
      await waitFor("the guest reports its usage", async () => {
        const [usage] = await fleet.json<ContainerRate[]>("n1", "stats", "vm");
        const isKnown = usage?.isMemoryUnknown === undefined && usage?.memoryLimitBytes === 32 * 2 ** 20;
        return (isKnown && usage.memoryBytes > 0) || notYet(JSON.stringify(usage));
      });
    });
  },
);
