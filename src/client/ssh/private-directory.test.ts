import { expect, test } from "bun:test";
import { existsSync, mkdtempSync, rmdirSync, rmSync, symlinkSync } from "node:fs";
import { dirname } from "node:path";
import { waitFor } from "../../../test/wait-for.ts";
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

test("the children of a process are killed too, on a computer without pgrep", async () => {
  const script = `import { PrivateDirectory } from "./private-directory.ts";
    const directory = new PrivateDirectory({});
    const parent = Bun.spawn(["/bin/sh", "-c", "tail -f /dev/null --pid ${process.pid} & echo $!; wait"], { stderr: "ignore" });
    await Bun.stdout.write((await parent.stdout.getReader().read()).value);
    directory.hold(parent);
    await directory.remove();
    process.exit();`;
  const PATH = mkdtempSync("/tmp/muster-path-");
  for (const name of ["cat", "rm", "tail"]) symlinkSync(Bun.which(name) ?? name, `${PATH}/${name}`);
  const { stdout } = Bun.spawnSync([process.execPath, "-e", script], { cwd: import.meta.dir, env: { PATH } });
  rmSync(PATH, { recursive: true });
  expect(stdout.toString()).toMatch(/^\d+\n$/);
  await waitFor("the child has exited", () => !existsSync(`/proc/${Number(stdout.toString())}/exe`));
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
