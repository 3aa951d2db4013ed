import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { linuxCommands } from "./linux-commands.ts";
import { runAgainst } from "./testing/cli-harness.ts";

const home = mkdtempSync(join(tmpdir(), "muster-macos-"));
afterAll(() => rmSync(home, { recursive: true }));

/** The empty PATH has no ssh. */
const onMac = (line: string) =>
  runAgainst(join(home, "none.sock"), line.split(" "), "", {
    platform: "darwin",
    env: { HOME: home, PATH: home },
  });

const elsewhere = "run it on a Linux machine";
const remotely = "select a machine with --host ssh://MACHINE";
const refusals = [
  ["up --show-config", "up", elsewhere],
  ["--host ssh://n1 up", "up", elsewhere],
  ["down", "down", remotely],
  ["--host ssh://n1 down --forget", "down --forget", elsewhere],
  ["doctor", "doctor", remotely],
  ["install --dry-run", "install", elsewhere],
  ["uninstall", "uninstall", elsewhere],
  ["vm prepare --kernel none", "vm prepare", elsewhere],
  ["--host ssh://n1 lock files -- true", "lock", elsewhere],
  ["lab status", "lab", elsewhere],
  ["chaos web", "chaos", elsewhere],
] as const;

test.each(refusals)("on macOS, muster %s refuses in one sentence", async (line, command, wayOut) => {
  expect(await onMac(line)).toEqual({
    code: 1,
    out: "",
    errors: `muster: muster ${command} needs Linux, so ${wayOut}\n`,
  });
});

test.each(Object.keys(linuxCommands))("on macOS, %s has the same help as on Linux", async (name) => {
  const onLinux = await runAgainst("", [name, "--help"]);
  expect(onLinux.out).toContain(`Usage: muster ${name}`);
  for (const line of [`${name} --help`, `help ${name}`]) expect((await onMac(line)).out).toBe(onLinux.out);
  expect((await onMac("--help")).out).toContain(`\n  ${name} `);
});

test.each(["doctor", "down"])("on macOS, %s connects to a remote machine", async (name) => {
  expect(await onMac(`--host ssh://n1 ${name}`)).toMatchObject({
    code: 3,
    errors: expect.stringContaining("ssh"),
  });
});

test("on macOS, a command without a fleet suggests a context or a new fleet instead of muster up", async () => {
  const { code, errors } = await onMac("ps");
  expect(code).toBe(3);
  expect(errors).toMatch(/MUSTER_HOST.*muster context add.*muster node add --new-fleet/);
  expect(errors).not.toContain("muster up");
  expect((await onMac("node add n1")).errors).toEndWith(
    "--context; if you have no fleet yet, add --new-fleet\n",
  );
});
