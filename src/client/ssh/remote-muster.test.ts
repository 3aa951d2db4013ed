/** These tests run the script in a real shell, with a fake remote `muster`. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runRemoteMuster } from "./remote-muster.ts";

let folder = "";
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "muster-far-"));
});
afterEach(() => rmSync(folder, { recursive: true }));

const host = { url: "ssh://ann@n1", name: "n1", user: "ann", port: undefined, socketPath: undefined };

function ask(program: string | undefined, words = ["doctor"]): Promise<string> {
  if (program !== undefined)
    writeFileSync(join(folder, "muster"), `#!/bin/sh\n${program}\n`, { mode: 0o755 });
  const run = async (script: string) => {
    const { exitCode, stdout, stderr } = Bun.spawnSync(["/bin/sh", "-c", `echo welcome; ${script}`], {
      env: { PATH: folder, MUSTER_CONTEXT: "prod" },
    });
    return { code: exitCode, out: stdout, errors: stderr.toString() };
  };
  return runRemoteMuster({ run }, host, { words, bySudo: "doctor", read: String });
}

test("arguments arrive unchanged, and the account's greeting and context are ignored", async () => {
  const words = ["doctor", "it's $HOME; `id` \\", "two\nlines", ""];
  expect(await ask(`printf '%s|' "$MUSTER_CONTEXT" "$@"`, words)).toBe(`|--json|${words.join("|")}|`);
});

test.each([
  [undefined, "has no muster in its PATH", "install it there"],
  ["echo broken >&2; exit 9", "code 9 and unreadable output: broken", "ssh ann@n1"],
  [
    `echo '{"problem":{"code":"forbidden","message":"no"}}' >&2; exit 1`,
    "ssh://ann@n1: no",
    "ssh ann@n1 sudo muster doctor",
  ],
])("the failure of %j is reported", async (program, message, next) => {
  await expect(ask(program)).rejects.toMatchObject({
    problem: { message: expect.stringContaining(message), next: expect.stringContaining(next) },
  });
});
