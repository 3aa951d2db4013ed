import { expect, test } from "bun:test";
import { existsSync } from "node:fs";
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
