/** The agent dies inside a method of the real replicated disks. The long run tries every step. */
import {
  mkdtempDisposableSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "bun:test";
import { detachMount, isMountPoint, runTool } from "../../src/adapters/replicated-disks/qemu/tools.ts";
import { hasThreads } from "../../src/linux/processes.ts";
import { runProgram } from "../../src/linux/run-program.ts";
import type { ReplicatedDisks } from "../../src/ports/replicated-disks.ts";
import { diskPrograms, type QemuMachine, qemuPair } from "../contract/qemu-disk-machine.ts";
import { id, listener, metadata, sizeBytes } from "../contract/replicated-disks-suite.ts";
import { isLong, runSeed } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";

type DyingCall = (
  machine: QemuMachine,
  method: keyof ReplicatedDisks,
  ...args: unknown[]
) => Promise<boolean>;

/** Repeats `round` with a later death each time, until all its calls finish. A call returns whether it has. */
async function atEachStep(round: (call: DyingCall, step: number) => Promise<void>): Promise<void> {
  const stride = isLong ? 1 : 7;
  for (let step = 1 + (runSeed % stride), hasDied = true; hasDied; step += stride) {
    hasDied = false;
    await round(async (machine, method, ...args) => {
      const script = join(import.meta.dir, "dying-disks-agent.ts");
      const { isKilled, stderr } = await runProgram([
        process.execPath,
        script,
        machine.root,
        String(step),
        method,
        JSON.stringify([id, ...args]),
      ]);
      expect(stderr).toBe("");
      hasDied ||= isKilled;
      machine.restartAgent();
      return !isKilled;
    }, step);
  }
}

if (canRun("replicated disks with a dying agent", diskPrograms)) {
  test.each([
    ["tool", ["go"]],
    ["daemon", ["daemon.log", "go"]],
  ])("a %s that is first scheduled after the agent's death does not run", async (kind, files) => {
    using directory = mkdtempDisposableSync(join(tmpdir(), "muster-late-"));
    const script = join(import.meta.dir, "late-program-agent.ts");
    const agent = await runProgram([process.execPath, script, kind, directory.path]);
    writeFileSync(join(directory.path, "go"), "");
    expect(agent.isKilled).toBe(true);
    expect(agent.stdout).toMatch(/^\d+$/);
    await waitFor("the child exits", () => !hasThreads(Number(agent.stdout)));
    expect(readdirSync(directory.path).toSorted()).toEqual(files);
  });

  test("an unmount succeeds if another process unmounts first", async () => {
    using directory = mkdtempDisposableSync(join(realpathSync(tmpdir()), "muster-unmount-"));
    await runTool("mount", "-t", "tmpfs", "tmpfs", directory.path);
    await Promise.all(Array.from({ length: 4 }, () => detachMount(directory.path)));
    expect(await isMountPoint(directory.path)).toBe(false);
  });

  test("a half-done unlink never looks connected, and the next agent finishes it", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await pair.start();
    await atEachStep(async (call) => {
      b.pauseServer(true);
      const held = await pair.holdWrite();
      const hasFinished = await call(a, "unlink");
      expect((await a.disks.status(id))?.link).toBe(hasFinished ? "none" : "broken");
      await a.disks.unlink(id);
      expect(await held.result).toBe(true);
      await pair.link();
      await a.disks.resync(id, "first");
    });
    await pair.expectEqualAfterUnmount();
  });

  test("the next agent undoes a half-done link, and repeats a serve, a checkpoint and a resync", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await pair.start();
    await pair.whileWriting(() =>
      atEachStep(async (call, step) => {
        const checkpoint = `step-${step}`;
        for (const method of ["addCheckpoint", "dropCheckpointsBefore"] as const) {
          await call(a, method, checkpoint);
          await a.disks[method](id, checkpoint);
        }
        await a.disks.unlink(id);
        await call(b, "serve", listener);
        const hasFinished = await call(a, "link", await b.disks.serve(id, listener));
        expect((await a.disks.status(id))?.link).toBe(hasFinished ? "connected" : "broken");
        await a.disks.unlink(id);
        await pair.link();
        await call(a, "resync", checkpoint);
        await a.disks.resync(id, checkpoint);
      }),
    );
    await pair.expectEqualAfterUnmount();
  });

  test("the next agent cleans up a half-done mount, growth or unmount, and the data stays", async () => {
    await using pair = await qemuPair();
    const { a } = pair;
    await pair.mount();
    await pair.write("early");
    await atEachStep(async (call, step) => {
      await call(a, "unmount");
      await a.disks.unmount(id);
      await a.disks.reserve(id, sizeBytes + step * 2 ** 20);
      await call(a, "mount", `dying-${step}`);
      const status = await a.disks.status(id);
      if (status === undefined || status.failure !== undefined) await a.disks.unmount(id);
      await a.disks.mount(id, `step-${step}`);
      expect(await a.read(pair.data, "early")).toBe("early");
    });
    await a.disks.unmount(id);
    const mounts = readFileSync("/proc/self/mountinfo", "utf8");
    expect(mounts.includes(a.root.replaceAll(" ", "\\040"))).toBe(false);
  });

  if (isLong)
    test("writes continue after a half-done snapshot, and the next agent removes its leftovers", async () => {
      await using pair = await qemuPair();
      const { a } = pair;
      await pair.start();
      await atEachStep(async (call) => {
        const scratch = a.makePlain({});
        await pair.whileWriting(() => call(a, "snapshot", [["data", join(scratch, "data")]], scratch));
        await pair.write("after");
        await a.disks.list();
        await waitFor("only the copy remains", () => readdirSync(a.root).length === 1);
        expect(await a.snapshotLeftovers()).toEqual([]);
        rmSync(scratch, { recursive: true });
      });
      await pair.expectEqualAfterUnmount();
    });

  test("a half-done create leaves no copy, and a half-done extract can be repeated", async () => {
    await using pair = await qemuPair();
    const { a } = pair;
    const from = new Map([["data", a.makePlain({ file: "text" })]]);
    await atEachStep(async (call) => {
      if (!(await call(a, "create", metadata, sizeBytes, [...from]))) {
        expect(await a.disks.list()).toEqual([]);
        await a.disks.create(id, metadata, sizeBytes, from);
      }
      const target = a.makePlain({ stale: "" });
      await call(a, "extract", [["data", target]]);
      await a.disks.extract(id, new Map([["data", target]]));
      expect(a.readPlain(target)).toEqual({ file: "text" });
      await a.disks.remove(id);
      expect(readdirSync(a.root)).toEqual([]);
    });
  });
}
