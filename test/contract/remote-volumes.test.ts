import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { KernelRemoteVolumes } from "../../src/adapters/remote-volumes/kernel-remote-volumes.ts";
import { MemoryRemoteVolumes } from "../../src/adapters/remote-volumes/memory-remote-volumes.ts";
import { runProgram } from "../../src/linux/run-program.ts";
import { defined } from "../../src/model/assert.ts";
import { mountDeadFileSystem } from "../integration/dead-file-system.ts";
import { canRun } from "../integration/machine-needs.ts";
import { refusedShare, runRemoteVolumesSuite, share } from "./remote-volumes-suite.ts";

runRemoteVolumesSuite("memory", () => {
  const volumes = new MemoryRemoteVolumes();
  volumes.refused.add(refusedShare.device);
  return () => volumes;
});

describe.if(canRun("the kernel's network volumes", []))("with bind mounts as shares", () => {
  const { signal } = new AbortController();
  const hasFuse = existsSync("/dev/fuse");
  let directory: string;
  const open = (shares = directory, timeoutMs = 600_000): KernelRemoteVolumes =>
    new KernelRemoteVolumes({
      dataDirectory: directory,
      command: [process.execPath, join(import.meta.dir, "mount-child-main.ts"), shares],
      timeoutMs,
    });

  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), "muster-remote-"));
    mkdirSync(join(directory, "files"));
  });
  afterAll(() => rmSync(directory, { recursive: true }));

  runRemoteVolumesSuite("kernel", () => open);

  test("the files stay on the server after an unmount", async () => {
    await open().mount("a", share, signal);
    writeFileSync(join(defined(await open().directory("a"), "the mount"), "file"), "kept");
    await open().unmount("a");
    expect(readFileSync(join(directory, "files/file"), "utf8")).toBe("kept");
  });

  test.if(hasFuse)("a mount of a dead server ends at its deadline, or when it is cancelled", async () => {
    const dead = join(directory, "dead");
    using _dead = mountDeadFileSystem(dead);
    const cancel = new AbortController();
    const cancelled = open(dead).mount("b", share, cancel.signal).catch(String);
    expect(await open(dead, 500).mount("a", share, signal).catch(String)).toContain(
      "did not respond within 0.5 s",
    );
    cancel.abort();
    expect(await cancelled).toContain("Abort");
    for (const id of ["a", "b"]) await open().unmount(id);
  });

  test.if(hasFuse)("abort fails a call that waits for a dead server", async () => {
    using _dead = mountDeadFileSystem(join(directory, "files"));
    await open().mount("a", share, signal);
    const waiting = runProgram(["ls", defined(await open().directory("a"), "the mount")]);
    await open().abort("a");
    expect((await waiting).exitCode).not.toBe(0);
    await open().unmount("a");
  });
});
