/** Repeats the tests of Muster's external commands with uutils, Ubuntu's coreutils, first on PATH. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { scriptOf, steps } from "../../src/cli/machine/nodes/upgrade/scripts.ts";
import { run } from "../e2e/binary.ts";
import { isLong } from "../rounds.ts";
import { canRun } from "./machine-needs.ts";

const root = join(import.meta.dir, "../..");
const uutils = join(root, ".tools/uutils/bin");

describe.skipIf(!isLong || !canRun("uutils", [`${uutils}/sync`, "strace"]))("with uutils", () => {
  let directory: string;
  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), "muster-uutils-"));
    mkdirSync(join(directory, "bin"));
    const trace = `strace -DD -qq -y -A -o "$SYNC_LOG" -e trace=sync,fsync,fdatasync,syncfs`;
    writeFileSync(join(directory, "bin/sync"), `#!/bin/sh\nexec ${trace} '${uutils}/sync' "$@"\n`, {
      mode: 0o755,
    });
  });
  afterAll(() => rmSync(directory, { recursive: true }));

  /** Runs the command, and returns the system calls of every `sync`, which must not include sync(2). */
  async function syncCallsOf(...command: readonly string[]): Promise<string> {
    const log = join(directory, "calls");
    writeFileSync(log, "");
    const PATH = `${directory}/bin:${uutils}:${process.env["PATH"]}`;
    expect(await run(command, { PATH, SYNC_LOG: log, LONG: "0" })).toMatchObject({ code: 0 });
    const calls = readFileSync(log, "utf8");
    expect(calls).not.toMatch(/^sync\(/m);
    return calls;
  }

  const bunTest = (files: readonly string[], ...flags: readonly string[]): Promise<string> =>
    syncCallsOf(
      ...[process.execPath, "test", "--timeout", "600000", ...flags],
      ...files.map((file) => `${root}/test/${file}.test.ts`),
    );

  test("restores pass their tests, and flush their directories", async () => {
    expect(await bunTest(["contract/volume-swaps.local"])).toMatch(/^fdatasync\(.*snapshots.*= 0$/m);
  });

  test("volumes, snapshots and scratch directories pass their tests, and flush their file system", async () => {
    const files = [
      ...["snapshot-store.local", "volume-copier.local", "volume-store.local", "scratch-store"].map(
        (name) => `contract/${name}`,
      ),
      ...["integration/oci-image-volumes", "integration/resource-readers"],
    ];
    expect(await bunTest(files)).toMatch(/^syncfs\(.*= 0$/m);
  });

  test("replicated volumes pass their tests, and an unmount flushes the device's file", async () => {
    const files = ["integration/replicated-disks", "integration/replicated-disks-snapshots"];
    const calls = await bunTest(files, "-t", "unmount|extract|does not fit|snapshot");
    expect(calls).toMatch(/^fdatasync\(.*\/fuse\/.*= 0$/m);
  });

  test("the scripts of node upgrade check the free space, and flush the record and the program", async () => {
    const state = join(directory, "state");
    const file = join(directory, "upload");
    const variables = { state, file, program: join(directory, "muster"), record: "{}", run: "1" };
    // The scripts keep their lock in /run.
    const step = (script: string) =>
      syncCallsOf(
        "unshare",
        "--mount",
        "sh",
        "-c",
        `mount -t tmpfs none /run; ${scriptOf(script, variables)}`,
      );
    await step(steps.prepareUpload);
    expect(await step(steps.claim)).toMatch(
      /^fdatasync.*\/part>.*\nfdatasync.*\/owner>.*\nfdatasync.*\/state>/,
    );
    writeFileSync(file, "new");
    expect(await step("unpack && replace_program")).toMatch(
      /^syncfs.*\/\.muster-new>.*= 0\nfdatasync.*= 0$/m,
    );
    expect(readFileSync(variables.program, "utf8")).toBe("new");
  });
});
