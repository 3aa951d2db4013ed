/**
 * Tests that need no ssh: the contexts file, the precedence of settings, and commands that refuse to run
 * remotely. PATH contains no ssh here.
 */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { lstatSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import { readDeclarations } from "../../applying/files.ts";
import { commands, createProgram } from "../program.ts";
import { runCli } from "../run-cli.ts";
import type { Console } from "../terminal/console.ts";
import { withHostFlag } from "../../client/connection/host-flag-hints.ts";
import { ContextFleet } from "./context-fleet.ts";
import { destinationOf } from "./destination.ts";
import { FailedHosts } from "./failed-hosts.ts";

let home = "";
let file = "";
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "muster-remote-"));
  file = join(home, ".config/muster/contexts.yaml");
  mkdirSync(join(file, ".."), { recursive: true });
});
afterEach(() => rmSync(home, { recursive: true }));

const two = "current: prod\ncontexts:\n  prod: [ssh://n1, ssh://n2]\n  test: ssh://t1\n";
const { signal } = new AbortController();

function consoleOf(tell: (text: string) => void): Console {
  const write = async (data: string | Uint8Array): Promise<void> => tell(String(data));
  return {
    write,
    writeError: write,
    input: () => new Blob([]).stream(),
    interrupted: signal,
    terminal: undefined,
  };
}

async function muster(line: string): Promise<[number, string]> {
  let output = "";
  const console = consoleOf((text) => (output += text));
  return [await runCli(line.split(" "), { console, env: { HOME: home }, exitCode: 0 }), output];
}

test("contexts can be added, selected and removed", async () => {
  expect(await muster("context add prod ssh://n1 ssh://n2")).toEqual([
    0,
    expect.stringContaining("2 machines"),
  ]);
  expect(await muster("context add prod ssh://n3")).toEqual([1, expect.stringContaining("--force")]);
  expect(await muster("context use other")).toEqual([1, expect.stringContaining("no context")]);
  await muster("context use prod");
  expect(await muster("context ls")).toEqual([0, expect.stringMatching(/prod \* +ssh:\/\/n1 ssh:\/\/n2/)]);
  await muster("context rm prod");
  expect(await muster("context ls")).toEqual([0, expect.stringMatching(/local \* .*\n$/)]);
});

test.each([
  ["a byte-order mark and CRLF", Buffer.from(`\ufeff${two.replaceAll("\n", "\r\n")}`)],
  ["UTF-16", Buffer.from(`\ufeff${two}`, "utf16le")],
  ["JSON", Buffer.from('{"current":"prod","contexts":{"prod":["ssh://n1","ssh://n2"]}}')],
])("a file with %s is read", (_, bytes) => {
  writeFileSync(file, bytes);
  expect(destinationOf({}, { HOME: home }).hosts.map(({ name }) => name)).toEqual(["n1", "n2"]);
});

test.each(["", "# mine\n", "# mine\ncontexts:\n", "---\n", `# mine\n${two}`])(
  "a change preserves the symlink to a file containing %j, and its comments",
  async (text) => {
    writeFileSync(join(home, "dotfile"), text);
    symlinkSync(join(home, "dotfile"), file);
    await muster("context add 2024 ssh://[::1]");
    expect(destinationOf({ context: "2024" }, { HOME: home }).hosts).toMatchObject([{ name: "::1" }]);
    expect([lstatSync(file).isSymbolicLink(), readFileSync(file, "utf8").includes("# mine")]).toEqual([
      true,
      text.includes("# mine"),
    ]);
  },
);

test("down refuses to stop a remote machine that only the current context selects", async () => {
  writeFileSync(file, "current: test\ncontexts:\n  test: ssh://t1\n");
  expect(await muster("down")).toEqual([2, expect.stringMatching(/--host ssh:\/\/t1.*--context local/)]);
  expect(await muster("--context test down")).toEqual([3, expect.stringContaining("there is no ssh")]);
});

test("a symlink is preserved when its target does not exist yet", async () => {
  symlinkSync("../../dotfile", file);
  await muster("context add prod ssh://n1");
  expect(lstatSync(file).isSymbolicLink()).toBe(true);
  expect(readFileSync(join(home, "dotfile"), "utf8")).toContain("ssh://n1");
});

test.each(["context use local", "context rm a"])("%s keeps the comment above `current`", async (words) => {
  writeFileSync(file, "# mine\ncurrent: a\ncontexts:\n  a: ssh://n1\n");
  await muster(words);
  expect(readFileSync(file, "utf8")).toStartWith("# mine\n");
  expect(destinationOf({}, { HOME: home }).hosts).toEqual([]);
});

test("an error in the file is reported with its position, and flags work without the file", async () => {
  writeFileSync(file, "contexts:\n  prod:\n    - ann@n1\n");
  expect(await muster("context ls")).toEqual([2, expect.stringContaining("contexts.yaml:3:7: ")]);
  expect(await muster("--host ssh://n1 ps")).toEqual([3, expect.stringContaining("there is no ssh")]);
});

test.each([
  [{}, {}, "n1 n2"],
  [{}, { MUSTER_CONTEXT: "test" }, "t1"],
  [{}, { MUSTER_CONTEXT: "test", MUSTER_HOST: "ssh://e" }, "e"],
  [{}, { MUSTER_SOCKET: "/s" }, ""],
  [{}, { MUSTER_DATA_DIR: "/d" }, ""],
  [{ context: "test" }, { MUSTER_HOST: "ssh://e" }, "t1"],
  [{ context: "local" }, { MUSTER_HOST: "ssh://e" }, ""],
  [{ host: "ssh://f" }, { MUSTER_SOCKET: "/s" }, "f"],
  [{ dataDir: "/d" }, { MUSTER_HOST: "ssh://e" }, ""],
])("flags %j with environment %j select %j", (flags, env, names) => {
  writeFileSync(file, two);
  const { hosts } = destinationOf(flags, { HOME: home, ...env });
  expect(hosts.map(({ name }) => name).join(" ")).toBe(names);
});

test.each([
  [{ host: "ssh://f", socket: "/s" }, {}],
  [{ host: "ssh://f", context: "local" }, {}],
  [{}, { MUSTER_HOST: "ssh://e", MUSTER_SOCKET: "/s" }],
])("flags %j with environment %j are rejected", (flags, env) => {
  expect(() => destinationOf(flags, env)).toThrow("select different agents");
});

test.each(["down", "down --keep", "image rm a", "image prune", "volume rm a/b", "volume rm a@x a/b"])(
  "%s requires a single machine",
  async (line) => {
    writeFileSync(file, two);
    expect(await muster(line)).toEqual([2, expect.stringContaining("--host ssh://n1, or --host ssh://n2")]);
  },
);

test.each(["up --show-config", "install --dry-run", "down --forget", "lab status"])(
  "%s runs only locally",
  async (line) => {
    expect(await muster(`--host ssh://n1 ${line}`)).toEqual([
      2,
      expect.stringContaining("only on the local computer"),
    ]);
  },
);

test("no command defines a flag that a global flag would shadow", async () => {
  const flagsBelow = (command: CommandUnknownOpts): readonly (string | undefined)[] =>
    command.commands.flatMap((one) => [...one.options.map(({ long }) => long), ...flagsBelow(one)]);
  const context = { console: consoleOf(() => {}), env: {}, exitCode: 0 };
  const flags = flagsBelow(await createProgram(context, { out() {}, error() {} }));
  expect(flags.filter((flag) => flag === "--host" || flag === "--context")).toEqual([]);
});

test.each([
  ["muster: see muster ps -A", "muster: see muster --host ssh://n1 ps -A"],
  ["docker save a | muster image load -", "docker save a | muster --host ssh://n1 image load -"],
  ["muster image prune --all frees room", "muster --host ssh://MACHINE image prune --all frees room"],
  ["muster doctor there says why", "muster --host ssh://MACHINE doctor there says why"],
  ...[
    "muster up, muster down --forget",
    "systemctl start muster or so",
    "muster uses it",
    "root or another operator can run: muster access add ann",
  ].map((text) => [text, text]),
])("suggested commands get the typed --host where it applies: %s", (text, wanted) => {
  const names = new Set(commands.map(({ name }) => name));
  expect(withHostFlag(text, { typed: "--host ssh://n1", reach: "fleet", commands: names })).toBe(wanted);
});

test("a failed machine is tried last until it responds", () => {
  writeFileSync(file, two);
  const env = { HOME: home };
  const first = () => new FailedHosts(env).inOrder(destinationOf({}, env).hosts)[0]?.name;
  new FailedHosts(env).failed("ssh://n1");
  expect(first()).toBe("n2");
  new FailedHosts(env).succeeded("ssh://n1");
  expect(first()).toBe("n1");
});

test("a context stays pinned to the first fleet that responded, until it is added again", async () => {
  const refusal = (fleet: string | undefined) =>
    new ContextFleet({ HOME: home }, "prod").refusalOf({ host: "ssh://n2", fleet })?.message;
  expect([undefined, "a", "b", "a"].map((fleet) => refusal(fleet))).toEqual([
    "the agent on ssh://n2 did not report its fleet",
    undefined,
    "ssh://n2 belongs to the fleet b, but the context prod is for a",
    undefined,
  ]);
  await muster("context add prod ssh://n1 ssh://n2");
  expect(refusal("b")).toBeUndefined();
});

test("with a remote agent, a Compose file inlines local files, and neither creates nor mounts local directories", async () => {
  const read = (mount: string) => {
    writeFileSync(
      join(home, "compose.yaml"),
      `services: {web: {image: a, platform: linux/riscv64, volumes: ["${mount}"]}}`,
    );
    return readDeclarations(["compose.yaml"], {
      folder: home,
      signal,
      farArchitecture: async () => "riscv64",
    });
  };
  writeFileSync(join(home, "site.conf"), "listen 80");
  expect(JSON.stringify((await read("./site.conf:/site.conf:ro")).declarations)).toContain("listen 80");
  expect((await read("/srv/absent:/data")).composed?.missing).toEqual([]);
  await expect(read("~/data:/data")).rejects.toMatchObject({
    problem: { places: [{ message: expect.stringContaining("is on this computer") }] },
  });
});
