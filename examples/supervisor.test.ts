import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { exampleHost, runScenario } from "./supervisor.ts";

test("a replica runs again after a crash, survives an agent restart, and stops when its promise is released", async () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-keeper-"));
  const lines: string[] = [];
  const host = exampleHost(directory);
  try {
    await runScenario(host, (line) => lines.push(line));
  } finally {
    rmSync(directory, { recursive: true });
  }
  // On a busy machine the log may also show the `starting` phase, and reports that were resent before their
  // ack arrived.
  const reported = lines.filter((line, index) => line !== lines[index - 1] && !line.includes("is starting"));
  expect(reported).toEqual([
    "g/1 is running, restarts 0",
    "the program crashes",
    "g/1 is running, restarts 1",
    "the agent ends, and another starts",
    "g/1 is running, restarts 1",
    "g/1 is stopping, restarts 1",
    "g/1 is stopped, restarts 1",
  ]);
  expect(host.machine.all()).toEqual([]);
  expect(host.network.attachments.size).toBe(0);
});
