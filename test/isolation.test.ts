/** Tests that, with the flags of check.sh, the work which a test file leaves behind does not reach the next file. */
import { expect, test } from "bun:test";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** The copy of this file that runs first leaves work behind, and the second copy looks for it. */
const source = `
import { expect, spyOn, test } from "bun:test";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { stat } from "node:fs/promises";
import os from "node:os";
import { waitFor } from ${JSON.stringify(join(import.meta.dir, "wait-for.ts"))};

const raiseLater = (kind) => {
  if (existsSync("second")) throw new Error("left behind: " + kind);
};
if (!existsSync("first"))
  test("leaves work behind", () => {
    setInterval(raiseLater, 1, "timer");
    void (async () => {
      for (;;) raiseLater("promise", await stat("."));
    })();
    const { port } = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("left behind") });
    const { pid } = Bun.spawn(["cat"], { stdin: "pipe" });
    spyOn(os, "hostname").mockReturnValue("left behind");
    globalThis.leftover = process.env.LEFTOVER = "left behind";
    writeFileSync("first", JSON.stringify({ port, pid }));
  });
else
  test("finds nothing", async () => {
    writeFileSync("second", "");
    // The leftovers get many turns of the event loop, and the test outlasts the timeout on the command line.
    for (let turn = 0; turn < 20; turn++) await Bun.sleep(2);
    const { port, pid } = JSON.parse(readFileSync("first", "utf8"));
    const response = await fetch("http://127.0.0.1:" + port).then((one) => one.text(), String);
    expect([response, os.hostname(), globalThis.leftover, process.env.LEFTOVER]).not.toContain("left behind");
    const status = () => Bun.file("/proc/" + pid + "/status").text().catch(() => "State: Z");
    await waitFor("the child has ended", async () => /^State:\\s+Z/m.test(await status()));
  });
`;

/** Like `source`, with the only leftovers that a simulation can have. */
const timersSource = `
import { test } from "bun:test";
import { confineTimersToFile } from ${JSON.stringify(join(import.meta.dir, "file-timers.ts"))};

if (globalThis.turns === undefined) {
  confineTimersToFile();
  const turns = (globalThis.turns = new Set());
  const turn = (kind) => {
    if (globalThis.isSecond) throw new Error("left behind: " + kind);
    turns.add(kind);
  };
  test("leaves timers behind", async () => {
    setInterval(turn, 1, "interval");
    // Each kind of wait drives one endless loop.
    const waits = [(done) => setImmediate(done), (done) => setTimeout(done, 1), (done) => Bun.sleep(1).then(done)];
    waits.forEach(async (wait) => {
      for (;;) turn(String(wait), await new Promise(wait));
    });
    while (turns.size < 4) await Bun.sleep(1);
  });
} else
  test("finds nothing", async () => {
    globalThis.isSecond = true;
    for (let turn = 0; turn < 20; turn++) await Bun.sleep(2);
  });
`;

async function runTwoFiles(text: string, ...flags: readonly string[]) {
  using directory = mkdtempDisposableSync(join(tmpdir(), "muster-isolation-"));
  const files = ["./a.test.js", "./b.test.js"];
  for (const file of files) writeFileSync(join(directory.path, file), text);
  const preload = `--preload=${join(import.meta.dir, "preload.ts")}`;
  const child = Bun.spawn([process.execPath, "test", preload, ...flags, ...files], {
    cwd: directory.path,
    stdout: "ignore",
    stderr: "pipe",
  });
  const [errors, code] = await Promise.all([child.stderr.text(), child.exited]);
  return { code, errors };
}

test("without isolation, the leftovers of a file fail the next file", async () => {
  const { code, errors } = await runTwoFiles(source, "--timeout=600000");
  expect(errors).toMatch(/^error: left behind[^]*^\(fail\) finds nothing/m);
  expect(code).toBe(1);
});

// The delay keeps both files in the first worker.
test.each(
  ["--isolate=modules", "--isolate"].flatMap((mode) => [
    mode,
    `${mode} --parallel=2 --parallel-delay=600000`,
  ]),
)("with %s, the next file finds no leftovers, and has the timeout of the preload", async (flags) => {
  const { code, errors } = await runTwoFiles(source, "--timeout=10", ...flags.split(" "));
  expect(errors).toContain("(pass) finds nothing");
  expect(errors).not.toContain("left behind");
  expect(code).toBe(0);
});

test("confined timers run in their own file, and never in the next file", async () => {
  const { code, errors } = await runTwoFiles(timersSource, "--timeout=600000");
  expect(errors).toContain("(pass) finds nothing");
  expect(code, errors).toBe(0);
});
