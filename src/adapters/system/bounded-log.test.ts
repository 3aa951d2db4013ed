import { expect, test } from "bun:test";
import {
  closeSync,
  mkdtempSync,
  openSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { boundedLog } from "./bounded-log.ts";

test("the log is rotated at its size limit, and one previous file is kept", () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-log-"));
  const path = join(directory, "agent.log");
  const descriptor = openSync(path, "a", 0o600);
  try {
    const append = (line: string): void => void writeSync(descriptor, line);
    const write = boundedLog(append, directory, { bytesMax: 25, descriptor });
    for (let line = 1; line <= 8; line += 1) write(`line ${line} ü\n`);
    expect(readFileSync(`${path}.1`, "utf8")).toBe("line 4 ü\nline 5 ü\nline 6 ü\n");
    expect(readFileSync(path, "utf8")).toBe("line 7 ü\nline 8 ü\n");
    expect(statSync(`${path}.1`).mode & 0o777).toBe(0o600);
    // A log outside the agent's directory is not rotated.
    expect(boundedLog(append, tmpdir(), { bytesMax: 1, descriptor })).toBe(append);
    expect(readdirSync(directory).toSorted()).toEqual(["agent.log", "agent.log.1"]);
  } finally {
    closeSync(descriptor);
    rmSync(directory, { recursive: true });
  }
});
