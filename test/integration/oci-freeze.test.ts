import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { readFileSync, statfsSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readCgroupTree } from "../../src/adapters/runtimes/monitored/cgroups/cgroups.ts";
import { runProgram } from "../../src/linux/run-program.ts";
import type { ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

const mebibyte = 1024 * 1024;
const tmpfsMagic = 0x01021994;
/** The kernel cannot drop the pages of a file in tmpfs. */
const isOnDisk = statfsSync(tmpdir()).type !== tmpfsMagic;

// On a hybrid machine, runc's containers use the v2 freezer and crun's use the v1 freezer.
for (const program of ["runc", "crun"])
  describe.if(canRun(`freezing under ${program}`, [...containerPrograms, program]))(
    `freezing under ${program}`,
    () => {
      let rig: OciRig;
      let runtime: ContainerRuntime;

      beforeEach(() => {
        rig = makeOciRig({ runtimePaths: [program] });
        runtime = rig.open();
      });
      afterEach(async () => {
        await runtime.close();
        await rig.dispose();
      });

      const run = async (id: string, script: string, changes: Partial<ContainerSpec> = {}): Promise<void> => {
        await runtime.create({ ...rig.spec(id, ["/bin/sh", "-c", script]), ...changes });
        await runtime.start(id);
      };
      const untilCpuUsed = async (id: string): Promise<void> => {
        const before = await runtime.cpuMicros(id);
        await waitFor(`${id} uses CPU`, async () => (await runtime.cpuMicros(id)) > before + 20_000);
      };
      const chargedBytes = (id: string): number => {
        const { controllers, isV2 } = readCgroupTree();
        const file = isV2 ? "memory.current" : "memory.usage_in_bytes";
        return Number(
          readFileSync(join(controllers.get("memory") ?? "", rig.options.cgroupParent, id, file), "utf8"),
        );
      };

      test("a container that forks constantly uses no CPU while frozen", async () => {
        for (const id of ["frozen", "other"]) await run(id, "while :; do (:); done");
        await untilCpuUsed("frozen");
        await runtime.freeze("frozen");
        // The kernel accounts a process's last time slice just after it reports the process as frozen.
        await untilCpuUsed("other");
        const before = await runtime.cpuMicros("frozen");
        await untilCpuUsed("other");
        expect(await runtime.cpuMicros("frozen")).toBe(before);
        await runtime.thaw("frozen");
        await untilCpuUsed("frozen");
      });

      test.if(isOnDisk)("reclaim frees the page cache of a frozen container", async () => {
        // Reading a sparse file fills the page cache with clean pages.
        await run("one", "busybox truncate -s 48M /file; busybox md5sum /file; exec sleep 100000");
        await waitFor("the file is cached", () => chargedBytes("one") > 32 * mebibyte);
        await runtime.reclaim("one");
        expect(chargedBytes("one")).toBeGreaterThan(16 * mebibyte);
        await runtime.freeze("one");
        await runtime.reclaim("one");
        expect(chargedBytes("one")).toBeLessThan(16 * mebibyte);
      });

      test.if(isOnDisk)(
        "reclaim frees the mapped pages of the image, which are charged to another cgroup",
        async () => {
          await runProgram(["sync", join(rig.layer, "bin/busybox")]);
          await run("one", "while :; do :; done");
          await untilCpuUsed("one");
          await runtime.freeze("one");
          const status = `/proc/${(await runtime.list())[0]?.pid}/status`;
          const mappedKiB = (): number =>
            Number(/^RssFile:\s+(\d+)/m.exec(readFileSync(status, "utf8"))?.[1]);
          const before = mappedKiB();
          await runtime.reclaim("one");
          expect(mappedKiB()).toBeLessThan(before / 2);
          await runtime.thaw("one");
          await untilCpuUsed("one");
        },
      );

      test("a frozen container that exceeds its disk limit is killed", async () => {
        await run("one", "exec sleep 100000", { ephemeralBytes: mebibyte });
        await runtime.freeze("one");
        writeFileSync(join(rig.options.root, "containers/one/large"), Buffer.alloc(2 * mebibyte, 1));
        const status = await waitFor("the container exits", async () =>
          (await runtime.list()).find(({ phase }) => phase === "exited"),
        );
        expect(status.message).toContain("over its limit");
      });
    },
  );
