import { expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { PrivateDirectory } from "./private-directory.ts";

test("the removal is over only when the process has ended, also one that takes no SIGTERM", async () => {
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
