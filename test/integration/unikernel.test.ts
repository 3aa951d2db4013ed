/** Unikernels under the real QEMU, on a machine without a prepared Linux guest. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { chmodSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { commandLineBytesMax } from "../../src/adapters/runtimes/vm/unikernel/command-line.ts";
import { VmRuntime } from "../../src/adapters/runtimes/vm/vm-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { vmMachines, type Unikernel } from "../../src/model/deployment/spec.ts";
import { buildUnikernel } from "../unikernel.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";
import { silentLogger } from "./oci-rig.ts";
import { makeVmRig, vmPrograms, type VmRig } from "./vm-rig.ts";

describe.skipIf(process.arch !== "x64" || !canRun("unikernels", [...vmPrograms, "as"]))("a unikernel", () => {
  let rig: VmRig;
  let runtime: VmRuntime;
  let layer: string;

  const open = () =>
    new VmRuntime(
      { clock: new SystemClock(), log: silentLogger },
      { ...rig.options, guestDirectory: join(rig.directory, "unprepared") },
    );
  async function start(id: string, args: readonly string[], vm: Unikernel = { boot: "/kernel" }) {
    await runtime.create({ ...rig.spec(id, args), layers: [layer], vm, memoryBytes: 16 * 2 ** 20 });
    await runtime.start(id);
  }
  const statusOf = async (id: string) => (await runtime.list()).find((one) => one.id === id);
  async function exitCodeOf(id: string) {
    await waitFor(`${id} exits`, async () => (await statusOf(id))?.phase === "exited");
    return (await statusOf(id))?.exitCode;
  }
  const logOf = (id: string) =>
    Array.fromAsync(
      runtime.logs(id, { follow: false, signal: new AbortController().signal }),
      ({ text }) => text,
    );

  beforeAll(async () => {
    rig = await makeVmRig();
    runtime = open();
    layer = await buildUnikernel(rig.directory);
    chmodSync(join(layer, "kernel"), 0o600);
    symlinkSync("/kernel", join(layer, "link"));
    symlinkSync(join(layer, "kernel"), join(layer, "outside"));
    for (const name of ["text", "large"]) writeFileSync(join(layer, name), "not a kernel\n");
    truncateSync(join(layer, "large"), 2 ** 30);
  });
  afterAll(async () => {
    await runtime?.close();
    await rig?.dispose();
  });

  test.each([...vmMachines])(
    "on %s gets its command line, and reports its output and exit code",
    async (machine) => {
      await start(machine, ["7a,b", "-c '`d`'\n"], { boot: "/link", machine });
      expect(await exitCodeOf(machine)).toBe(7);
      expect(await logOf(machine)).toEqual(["a,b -c '`d`'"]);
    },
  );

  test("gets the longest command line whole", async () => {
    const text = "x".repeat(commandLineBytesMax - 2);
    await start("long", [`7${text}\n`]);
    expect(await exitCodeOf("long")).toBe(7);
    expect(await logOf("long")).toEqual([text]);
  });

  test("exits with 0 when it resets the machine", async () => {
    await start("reset", ["r"]);
    expect(await exitCodeOf("reset")).toBe(0);
  });

  test.each([
    ["/missing", "has no file /missing"],
    ["/outside", "has no file /outside"],
    ["/large", "larger than the VM's memory"],
  ])("at %s is refused", async (boot, message) => {
    await expect(start("refused", [], { boot })).rejects.toThrow(message);
    expect(await statusOf("refused")).toBeUndefined();
  });

  test("that QEMU cannot load fails with the reason in its log", async () => {
    await start("text", [], { boot: "/text" });
    expect(await exitCodeOf("text")).toBe(1);
    expect((await logOf("text")).join()).toContain("kernel");
  });
});
