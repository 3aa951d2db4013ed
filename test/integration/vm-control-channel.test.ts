import { afterEach, beforeEach, expect, test } from "bun:test";
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { ControlChannel, controlFifos } from "../../src/adapters/runtimes/vm/guest/control-channel.ts";

let directory: string;
let shell: Bun.Subprocess;
let channel: ControlChannel;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "muster-control-"));
  Bun.spawnSync(["mkfifo", ...controlFifos], { cwd: directory });
  const [input = -1, output = -1] = controlFifos.map((name) => openSync(join(directory, name), "r+"));
  shell = Bun.spawn(["/bin/sh"], { stdio: [input, output, output] });
  for (const fd of [input, output]) closeSync(fd);
  channel = new ControlChannel(directory, new SystemClock());
});
afterEach(() => {
  shell.kill("SIGKILL");
  rmSync(directory, { recursive: true });
});

test("concurrent scripts get their own output, even if they exceed the FIFO", async () => {
  const replies = ["a", "ä", "c"].map((word) => channel.run(`: ${"x".repeat(70_000)}; printf ${word}`));
  expect(await Promise.all(replies)).toEqual(["a", "ä", "c"]);
});

test("a failed script rejects with its output, without control characters", async () => {
  await expect(channel.run("printf 'no\\033luck' >&2; false")).rejects.toThrow(/^no luck$/);
});

test("a new channel skips the reply to an abandoned request", async () => {
  const abandoned = channel.run("seq 50000");
  channel.close();
  await expect(abandoned).rejects.toThrow("closed");
  expect(await new ControlChannel(directory, new SystemClock()).run("echo new")).toBe("new\n");
});

test("an oversized reply is refused", async () => {
  await expect(channel.run("seq 50000")).rejects.toThrow("too long");
});

test("a request to a silent guest times out, and one to a stopped VM fails", async () => {
  await expect(channel.run("kill -STOP $$", 20)).rejects.toThrow("did not respond");
  const pending = channel.run("true");
  shell.kill("SIGKILL");
  await expect(pending).rejects.toThrow("has stopped");
});
