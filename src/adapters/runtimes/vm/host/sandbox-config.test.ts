import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { launchScript } from "./sandbox-config.ts";

test.each([
  ["echo 0 0 >code", 0],
  ["echo 137 1 >code", 137],
  ["echo 256 >code", 255],
  ["echo '$(exit)' >code", 255],
  [": >code", 255],
  ["echo 0 >code; exit 1", 1],
])("the launch script turns a QEMU that runs `%s` into the exit code %d", (qemu, code) => {
  const cwd = mkdtempSync(join(tmpdir(), "muster-launch-"));
  const { exitCode } = Bun.spawnSync(["/bin/sh", "-c", launchScript, "sh", "/bin/sh", "-c", qemu], { cwd });
  rmSync(cwd, { recursive: true });
  expect(exitCode).toBe(code);
});
