/**
 * Tests the decisions of check.sh and demo.sh. The scripts run in a scratch clone, where fake programs describe
 * the machine, and where Bun and the installation of system tools only record their calls.
 */
import { afterEach, beforeEach, expect, test } from "bun:test";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { defined } from "../src/model/assert.ts";
import { list, root, textOf } from "./tree.ts";

type Strings = Readonly<Record<string, string>>;

const realPrograms =
  "bash sed awk grep cat cut tail tee sort dirname mkdir mktemp rm mv ln cp chmod nice nproc env tar gzip wc";
const fakeBun = `[ "$1" != --version ] || { echo 9.9.9; exit; }
echo "bun $*" >>calls
case "$*" in *"test "*) printf ' 2 pass\\nRan 2 tests across 1 file.\\n' ;; esac`;
const labMachine: Strings = {
  id: "echo 0",
  uname: '[ "$1" = -s ] && echo Linux || echo x86_64',
  setpriv: "echo 'Effective capabilities: chown,net_admin,sys_admin'",
  unshare: "true",
  findmnt: "pwd",
  bun: fakeBun,
};
const user: Strings = { id: "echo 1000" };
const oldBun: Strings = { ...user, bun: "echo 1.0.0" };

let clone: string;
const at = (path: string): string => join(clone, path);

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), "muster scripts "));
  for (const path of ["check.sh", "demo.sh", ".ci/run", "scripts/setup.sh", "test/smoke.txt"])
    cpSync(join(root, path), at(path));
  // Where sbin is a link to bin, the script would find the real npm or curl.
  writeFileSync(at("scripts/setup.sh"), textOf("scripts/setup.sh").replaceAll(/:[/a-z]*\/sbin/g, ""));
  const installers = [...textOf("scripts/system-tools.sh").matchAll(/^install_tools_for_(\w+)\(\)/gm)];
  writeFileSync(
    at("scripts/system-tools.sh"),
    installers.map(([head, set]) => `${head} { echo "tools for ${set}" >>calls; }\n`).join(""),
  );
  writeFileSync(at("package.json"), '{ "packageManager": "bun@9.9.9" }');
  mkdirSync(at("bin"));
  for (const name of realPrograms.split(" "))
    symlinkSync(defined(Bun.which(name) ?? undefined, name), at(`bin/${name}`));
});
afterEach(() => rmSync(clone, { recursive: true }));

interface Result {
  readonly code: number | null;
  readonly out: string;
  readonly errors: string;
  readonly calls: string;
}

/** Runs a script. `programs` maps names to shell scripts, which replace those of a machine that can run labs. */
function run(command: string, programs: Strings = {}, env: Strings = {}): Result {
  for (const [name, script] of Object.entries({ ...labMachine, ...programs }))
    writeFileSync(at(`bin/${name}`), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  writeFileSync(at("calls"), "");
  const { exitCode, stdout, stderr } = Bun.spawnSync([at("bin/bash"), ...command.split(" ")], {
    cwd: clone,
    env: { PATH: at("bin"), ...env },
  });
  return { code: exitCode, out: `${stdout}`, errors: `${stderr}`, calls: readFileSync(at("calls"), "utf8") };
}

test("without root, check.sh runs the quick checks and names the others before its last line", () => {
  const { code, out, calls } = run("check.sh", user);
  expect(code).toBe(0);
  expect(new Set(calls.split("\n"))).toEqual(new Set(run("check.sh quick", user).calls.split("\n")));
  expect(out).toMatch(/need root.*\n +left out: .*smoke tests.* all\n\n11 passed, 0 failed\n$/);
});

test.each([
  ["check.sh quick simulation fleets build", user, ""],
  [".ci/run unit", user, ""],
  ["check.sh types format lint house unit simulation fleets", {}, ""],
  [".ci/run quick", {}, ""],
  ["check.sh site", user, "site"],
  ["check.sh build", { unshare: "false" }, "agents"],
  ["check.sh package", {}, "agents packages"],
  [".ci/run unit", {}, "agents unit"],
  ["check.sh", {}, "agents unit smoke"],
  [".ci/run", {}, "agents all"],
  ["check.sh long servers", {}, "agents all long"],
])("%s with %j installs only the system tools that it needs", (command, programs, sets) => {
  const { code, calls } = run(command, programs);
  expect([code, calls.match(/(?<=^tools for ).*/gm)?.join(" ") ?? ""]).toEqual([0, sets]);
});

test("the default run builds only the native binary, counts its files, and says what it left to all", () => {
  const header = `case "$*" in *--files-from*) printf 'test/%s.test.ts:\\n' a b a ;; esac`;
  const { code, out, calls } = run("check.sh", { bun: `${header}\n${fakeBun}` });
  expect(code).toBe(0);
  expect(calls).toContain("bun run --silent build");
  expect(calls).not.toMatch(/package|e2e-programs|vm-guest|--target|--aot/);
  expect(out.match(/file \d+(?= of \d+: test)/g)).toEqual(["file 1", "file 2"]);
  expect(out).toMatch(/left to \.\/check\.sh all:\n( {4}.*\n)+\n16 passed, 0 failed\n$/);
});

test("all builds one release, and nothing else", () => {
  expect(run(".ci/run").calls.match(/^bun .*(build|package|release\.ts).*/gm)).toEqual([
    "bun scripts/release.ts --for-tests",
  ]);
});

test("a release without a download address is refused before anything is installed", () => {
  for (const env of [{}, { GITHUB_SERVER_URL: "http://git.test" }, { GITHUB_REPOSITORY: "a/b" }] as Strings[])
    expect(run("check.sh release", {}, env)).toMatchObject({
      code: 1,
      errors: expect.stringContaining("set MUSTER_RELEASE_URL"),
      calls: "",
    });
});

test.each<Strings>([
  { MUSTER_RELEASE_URL: "http://files.test" },
  { GITHUB_SERVER_URL: "http://git.test", GITHUB_REPOSITORY: "a/b" },
])("a release with %j is built with compressed packages", (env) => {
  const bun = `[ "$1" != scripts/release.ts ] || echo "compression=$DEB_COMPRESSION" >>calls\n${fakeBun}`;
  expect(run("check.sh release", { bun }, env).calls).toMatch(
    /emulator\n[^]*compression=\nbun scripts\/release.ts\n$/,
  );
});

test.each(["--files-from", "check-features"])("a failure of %s fails .ci/run", (words) => {
  const { code, out } = run(".ci/run", { bun: `${fakeBun}\ncase "$*" in *${words}*) exit 1 ;; esac` });
  expect(code).toBe(1);
  expect(out).toEndWith(" passed, 1 failed\n");
});

test.each([
  ["need root", user],
  ["need Linux", { uname: "echo Darwin" }],
  ["capability sys_admin", { setpriv: "echo 'Effective capabilities: net_admin'" }],
  ["capability net_admin", { setpriv: "echo 'Effective capabilities: sys_admin'" }],
  ["namespaces (not permitted)", { unshare: "echo not permitted >&2; false" }],
  ["writable cgroup", { findmnt: "false" }],
])('a command that needs a lab fails with "%s" before it installs anything', (reason, programs) => {
  for (const command of [
    "demo.sh",
    ".ci/run",
    "check.sh all",
    "check.sh long",
    "check.sh types e2e",
    "check.sh network",
  ])
    expect(run(command, programs)).toEqual({
      code: 1,
      out: "",
      errors: expect.stringContaining(reason),
      calls: "",
    });
});

test("a failed quick check is repeated at the end, and fails the run", () => {
  const { code, out } = run("check.sh quick", {
    bun: `[ "$3" != lint ] || { echo a.ts:1; exit 1; }\n${fakeBun}`,
  });
  expect(code).toBe(1);
  expect(out).toMatch(/what failed, and why\n.*lint.*\na\.ts:1\n[^]*\n10 passed, 1 failed\n$/);
});

test("a failed suite is repeated with the errors of its failed files, and without those of other files", () => {
  const output = [
    [
      "test/passes.test.ts:",
      "9 | controller.error(reason);",
      "     ^",
      "error: broken",
      "    at pull (a.ts:9:5)",
    ],
    ["test/fails.test.ts:", "ENOENT: no such file", '  path: "/proc/7"', "    at inside (b.ts:4:1)"],
    ["test/passes.test.ts:", "error: broken", "(pass) resumes [1ms]"],
    [
      "test/fails.test.ts:",
      "(fail) peers [2ms]",
      "3 | throw refusal;",
      "   ^",
      "Refusal: no",
      "(fail) ports [3ms]",
    ],
    ["test/loads.test.ts:", "# Unhandled error between tests", "TypeError: at load", "    at c.ts:1:1"],
    ["test/exits.test.ts:", "✗ test/exits.test.ts (worker crashed: exit code 3)"],
    [
      "test/passes.test.ts:",
      "(pass) stalls [1ms]",
      "2 tests failed:",
      "(fail) peers [2ms]",
      "(fail) ports [3ms]",
    ],
  ];
  writeFileSync(at("output"), `${output.flat().join("\n")}\n`);
  const { out } = run("check.sh unit", { bun: `${fakeBun}\n[ "$1" != test ] || { cat output; exit 1; }` });
  expect(/^--- unit\n([^]*?)\n\n/m.exec(out)?.[1]?.split("\n")).toEqual([
    ...["test/fails.test.ts:", "ENOENT: no such file", '  path: "/proc/7"', "    at inside (b.ts:4:1)"],
    ...["(fail) peers [2ms]", "Refusal: no", "(fail) ports [3ms]"],
    ...["test/loads.test.ts:", "# Unhandled error between tests", "TypeError: at load", "    at c.ts:1:1"],
    ...["test/exits.test.ts:", "✗ test/exits.test.ts (worker crashed: exit code 3)"],
  ]);
});

test("a suite that fails outside its files is repeated with the end of its output", () => {
  const { out } = run("check.sh unit", { bun: `${fakeBun}\n[ "$1" != test ] || { echo panic; exit 1; }` });
  expect(out).toMatch(/^--- unit\n[^]*^panic$/m);
});

// test/isolation.test.ts checks the effect of these flags.
test.each(["check.sh", ".ci/run", "check.sh servers"])(
  "%s isolates the files of every suite but the simulations",
  (command) => {
    const suites = run(command).calls.match(/\bbun test (?!.* \.\/sim\b).*/g) ?? [];
    expect(suites).not.toBeEmpty();
    expect(
      suites.filter((one) => !/^bun test --isolate(=modules)? /.test(one) || one.includes("--no-isolate")),
    ).toEqual([]);
  },
);

test("no further check starts after Ctrl-C", () => {
  const { code, calls } = run("check.sh quick", { bun: `[ "$1" != fmt ] || kill -INT $PPID\n${fakeBun}` });
  expect(code).toBe(130);
  expect(calls).not.toContain("lint");
});

test("the default run names only existing files, each once, and one from each folder of simulations", () => {
  // The test runner ignores a missing file if another one exists.
  const named = `${run("check.sh sample").calls}${readFileSync(at("test/smoke.txt"), "utf8")}`;
  const files = defined(named.match(/(?<=^|\.\/)(sim|test)\/\S+/gm) ?? undefined, "the files");
  expect(list(...files)).toEqual(files.toSorted());
  const folders = new Set(files.map(dirname));
  expect(list("sim/**/*.test.ts").filter((file) => !folders.has(dirname(file)))).toEqual([]);
});

test("the workflow schedules every part of the long run", () => {
  const parts = defined(/^parts=\((.*)\)/m.exec(textOf("check.sh"))?.[1], "the parts").split(" ");
  const workflow = readFileSync(join(root, ".github/workflows/check.yml"), "utf8");
  expect([...parts, "servers"].filter((part) => !workflow.includes(`"${part}"`))).toEqual([]);
});

test.each(["check", "release"])("the %s workflow installs the Node.js that package.json requires", (name) => {
  const major = defined(
    /"node": ">=(\d+)"/.exec(readFileSync(join(root, "package.json"), "utf8"))?.[1],
    "the version",
  );
  const workflow = readFileSync(join(root, `.github/workflows/${name}.yml`), "utf8");
  expect(workflow).toContain(`node-version: ${major}\n`);
});

test.each(["npm", "curl", "wget"])(
  "%s downloads the pinned Bun once, if PATH has another version",
  async (name) => {
    await Bun.Archive.write(
      at("bun.tgz"),
      { "package/bin/bun": `#!/bin/sh\n${fakeBun}` },
      { compress: "gzip" },
    );
    const programs = { ...oldBun, [name]: 'echo "download $*" >>"$CLONE/calls"; cp "$CLONE/bun.tgz" .' };
    const env = { CLONE: clone, npm_config_registry: "http://mirror.test/" };
    const source =
      name === "npm"
        ? "@oven/bun-linux-x64@9.9.9"
        : "http://mirror.test/@oven/bun-linux-x64/-/bun-linux-x64-9.9.9.tgz";
    expect(run("check.sh types", programs, env)).toMatchObject({
      code: 0,
      calls: expect.stringContaining(source),
    });
    expect(run("check.sh types", programs, env).calls).toStartWith("bun install");
  },
);

test("without a program for downloads, the error names the alternatives", () => {
  expect(run("check.sh quick", oldBun).errors).toContain(
    "needs curl, wget or npm; install one of them, or put Bun 9.9.9 on PATH",
  );
});

test("a damaged download of Bun leaves no file behind", () => {
  const { errors } = run("check.sh quick", { ...oldBun, curl: "echo '<html>' >package.tgz" });
  expect(errors).toContain("could not be downloaded");
  expect(readdirSync(at(".tools/bin"))).toEqual([]);
});
