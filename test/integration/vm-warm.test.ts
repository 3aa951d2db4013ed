/** Snapshots and clones of real VMs, without a network. The tests share one snapshot, and depend on their order. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, readFileSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { bundlePaths, runtimeDirectories } from "../../src/adapters/runtimes/monitored/bundle/layout.ts";
import { vmPaths } from "../../src/adapters/runtimes/vm/host/vm-paths.ts";
import { saveState } from "../../src/adapters/runtimes/vm/snapshots/device-state.ts";
import { withQmp } from "../../src/linux/qmp.ts";
import { readRecord, writeRecord } from "../../src/adapters/runtimes/vm/snapshots/warm-record.ts";
import { defined } from "../../src/model/assert.ts";
import type { ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { canRun } from "./machine-needs.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { makeVmRig, vmPrograms, type VmRig } from "./vm-rig.ts";

const secret = { path: "/secret", content: "first", mode: 0o400, secret: true } as const;
const program = `trap 'echo bye from $(busybox hostname); exit 7' TERM
echo early >/written; busybox httpd -p 127.0.0.1:81; busybox httpd -p 80; echo up; sleep 9999 & wait`;

describe.skipIf(!canRun("warm VMs", vmPrograms))("warm VMs", () => {
  let rig: VmRig;
  let runtime: ContainerRuntime;

  const snapshots = (): string[] =>
    readdirSync(join(rig.options.root, "snapshots")).map((name) => join(rig.options.root, "snapshots", name));
  const statusOf = async (id: string) => (await runtime.list()).find((status) => status.id === id);
  const logOf = (id: string) =>
    Array.fromAsync(
      runtime.logs(id, { follow: false, signal: new AbortController().signal }),
      ({ text }) => text,
    );

  /** Returns whether the new container is a clone. */
  async function create(id: string, more: Partial<ContainerSpec> = {}): Promise<boolean> {
    const spec = rig.spec(id, ["/bin/sh", "-c", program]);
    await runtime.create({ ...spec, hostname: id, snapshotScope: "a", files: [secret], ...more });
    return (await statusOf(id))?.fromSnapshot === true;
  }

  async function boot(id: string, more: Partial<ContainerSpec> = {}): Promise<void> {
    expect(await create(id, more)).toBe(false);
    await runtime.start(id);
    await waitFor(`${id} is up`, async () => (await logOf(id)).includes("up"));
  }

  async function shell(id: string, script: string): Promise<string> {
    const session = await runtime.exec(id, { args: ["/bin/sh", "-c", script], env: [], hasInput: false });
    return Buffer.concat(await Array.fromAsync(session.output, ({ data }) => data))
      .toString()
      .trim();
  }

  beforeAll(async () => {
    rig = await makeVmRig();
    runtime = rig.open();
    await boot("first");
  });
  afterAll(async () => {
    await runtime.close();
    await rig.dispose();
  });

  test("a guest lists the ports that clients can reach", async () => {
    expect(await runtime.listeners?.("first")).toMatchObject([{ port: 80, protocol: "tcp" }]);
  });

  test("a new agent resumes a VM that was paused for a snapshot, and can take the snapshot", async () => {
    const paths = bundlePaths(runtimeDirectories(rig.options.root), "first");
    await runtime.close();
    writeRecord(paths, { ...defined(readRecord(paths), "a warm VM"), stage: "saving" });
    await withQmp(vmPaths(paths).run, (qmp) => saveState(qmp, "/dev/null"));
    runtime = rig.open();
    expect(await shell("first", "echo running")).toBe("running");
    await runtime.snapshot?.("first");
    expect(snapshots()).toHaveLength(1);
  });

  test("clones have their own names, random numbers and files, and do not change the snapshot", async () => {
    const memory = () => Bun.hash(readFileSync(`${snapshots()[0]}/tmpfs/memory`));
    const before = memory();
    const numbers = new Set<string | undefined>();
    for (const id of ["first", "one", "two"]) {
      expect(await create(id)).toBe(id !== "first");
      await runtime.rewrite(id, 0, secret);
      await runtime.start(id);
      const script = `busybox hostname; cat /etc/hostname /written; grep -o -m 1 ${id} /etc/hosts; echo late >/written`;
      const output = await shell(id, `cat /proc/sys/kernel/random/uuid; ${script}`);
      const [uuid, ...lines] = output.split("\n");
      expect(lines).toEqual([id, id, "early", id]);
      numbers.add(uuid);
    }
    expect(numbers.size).toBe(3);
    expect(memory()).toBe(before);
  });

  test("a clone reports its output and exit code, and its replacement is a clone", async () => {
    await runtime.remove("first");
    await runtime.remove("two");
    await runtime.signal("one", 15);
    await waitFor("the clone exits", async () => (await statusOf("one"))?.phase === "exited");
    expect([(await statusOf("one"))?.exitCode, await logOf("one")]).toEqual([7, ["bye from one"]]);
    expect(await create("next", { replaces: "one" })).toBe(true);
  });

  test.if(isLong)("a damaged snapshot causes a boot, is reported, and is replaced", async () => {
    truncateSync(`${snapshots()[0]}/tmpfs/state`, 100);
    await boot("fallback");
    expect(await runtime.snapshot?.("fallback").catch(String)).toContain("cannot restore the snapshot");
    expect(await create("repaired")).toBe(true);
  });

  test.if(isLong)("a container with another scope or secret boots", async () => {
    expect(await create("scope", { snapshotScope: "b" })).toBe(false);
    expect(await create("secret", { files: [{ ...secret, content: "second" }] })).toBe(false);
  });

  test.if(isLong)("a container whose image has a volume boots, and reports the reason", async () => {
    await boot("volume", { snapshotScope: "c", imageVolumes: ["/data"] });
    expect(await runtime.snapshot?.("volume").catch(String)).toContain("VOLUME");
  });

  test.if(isLong)(
    "a rewritten secret ends the snapshot, and a VM that has served leaves no new one",
    async () => {
      await runtime.rewrite("repaired", 0, { ...secret, content: "second" });
      expect(await runtime.start("repaired").catch(String)).toContain("a file has changed");
      await runtime.snapshot?.("fallback");
      expect(snapshots()).toEqual([]);
    },
  );

  test("the snapshot is removed with the last container", async () => {
    for (const { id } of await runtime.list()) await runtime.remove(id);
    expect(snapshots()).toEqual([]);
    expect(readFileSync("/proc/mounts", "utf8")).not.toContain(`${rig.options.root}/snapshots`);
  });
});
