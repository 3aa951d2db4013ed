import { expect, test } from "bun:test";
import { existsSync, mkdtempSync, rmdirSync } from "node:fs";
import { dirname } from "node:path";
import { PrivateDirectory } from "./private-directory.ts";

test("remove resolves only after the process has exited, even if it ignores SIGTERM", async () => {
  const directory = new PrivateDirectory({});
  const child = Bun.spawn(["/bin/sh", "-c", "trap '' TERM; echo; read -r line"], { stdin: "pipe" });
  try {
    directory.hold(child);
    await child.stdout.getReader().read();
    await directory.remove();
    expect([child.signalCode, existsSync(directory.path)]).toEqual(["SIGKILL", false]);
  } finally {
    child.kill("SIGKILL");
  }
});

test.each([54, 55])(
  "ssh's longest socket path fits macOS's 103 bytes, with a TMPDIR of %d",
  async (length) => {
    const parent = mkdtempSync("/tmp/muster-".padEnd(length - 6, "x"));
    const directory = new PrivateDirectory({ TMPDIR: parent });
    await directory.remove();
    rmdirSync(parent);
    expect(dirname(directory.path)).toBe(length === 54 ? parent : "/tmp");
    expect(`${directory.path}/control.0123456789abcdef`.length).toBeLessThanOrEqual(103);
  },
);
