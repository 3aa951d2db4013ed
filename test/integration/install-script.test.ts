/**
 * Tests install.sh and the action's script against a loopback server, with small scripts in place of the binaries.
 * e2e/downloads.test.ts installs the real ones.
 */
import { afterAll, beforeEach, describe, expect, test } from "bun:test";
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { version } from "../../package.json";
import { releaseUrl } from "../../scripts/release-address.ts";
import { fillTemplate } from "../../scripts/release-templates.ts";
import { releaseFileName } from "../../src/cli/machine/nodes/add/release.ts";
import { run, type Ran } from "../e2e/binary.ts";
import { canRun, hasPrograms } from "./machine-needs.ts";

type Strings = Readonly<Record<string, string>>;

const project = join(import.meta.dir, "../..");
const targets = ["x64", "arm64", "darwin-arm64"];
const binaryFor = (target: string): string => `#!/bin/sh\necho "${version} (${target})"\n`;
const earlier = "#!/bin/sh\necho earlier\n";
const agentHint =
  'this copy is a client; to run an agent on this machine, install Muster for root, with "| sudo sh"\n';
const basePrograms = "sh awk cat chmod df grep head mkdir mktemp mv rm sed tr wc".split(" ");

const linters = ["actionlint", "shellcheck"];
test.skipIf(!hasPrograms("the linters of workflows and scripts", linters))(
  "actionlint and shellcheck accept the workflows, the action and the scripts that users run",
  async () => {
    // actionlint checks action.yml because release.yml uses it, and passes each `run` to shellcheck.
    const script = 'cd "$0" && actionlint && shellcheck packaging/release/*.sh packaging/npm/muster';
    expect(await run(["sh", "-c", script, project])).toEqual({ code: 0, out: "", errors: "" });
    for (const path of ["action.yml", ".github/workflows/release.yml"])
      expect(JSON.stringify(Bun.YAML.parse(readFileSync(join(project, path), "utf8")))).not.toMatch(
        /"run":"(\\.|[^"\\])*\$\{\{/,
      );
  },
);

const needed = ["bash", "dash", "zsh", "busybox", "curl", "wget", "shasum", "setpriv", "unshare"];
describe.skipIf(!canRun("the install script", needed))("the install script", () => {
  const directory = mkdtempSync(join(tmpdir(), "muster install "));
  const at = (path: string): string => join(directory, "test", path);
  const bin = at("home/.local/bin");
  const installed = (): string => readFileSync(join(bin, "muster"), "utf8");
  /** The responses by path. */
  const served = new Map<string, () => Response>();
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url }) => served.get(new URL(url).pathname)?.() ?? new Response("", { status: 404 }),
  });
  const github = { GITHUB_SERVER_URL: server.url.origin, GITHUB_REPOSITORY: "owner/repo" };
  const folder = `/owner/repo/releases/download/v${version}`;
  const x64Path = `${folder}/muster-linux-x64`;
  let script = "";

  async function publish(contentOf: (target: string) => string): Promise<void> {
    const entries = targets.map((target) => {
      const content = contentOf(target);
      served.set(`${folder}/${releaseFileName(target)}`, () => Response.redirect(`/blobs/${target}`));
      served.set(`/blobs/${target}`, () => new Response(content));
      return [target, { digest: Bun.CryptoHasher.hash("sha256", content, "hex"), size: content.length }];
    });
    script = await fillTemplate("install.sh", {
      url: releaseUrl(github),
      files: Object.fromEntries(entries),
    });
    served.set(`${folder}/install.sh`, () => new Response(script));
  }

  function provide(programs: readonly string[], source?: string): void {
    for (const name of programs) {
      rmSync(at(`bin/${name}`), { force: true });
      symlinkSync(Bun.which(source ?? name) ?? name, at(`bin/${name}`));
    }
  }

  function fake(programs: Strings): void {
    for (const [name, text] of Object.entries(programs)) {
      rmSync(at(`bin/${name}`), { force: true });
      writeFileSync(at(`bin/${name}`), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
    }
  }

  const uname = (system: string, machine: string): Strings => ({
    uname: `[ "$1" = -s ] && echo ${system} || echo ${machine}`,
  });

  function installEarlier(): void {
    mkdirSync(bin, { recursive: true });
    writeFileSync(join(bin, "muster"), earlier, { mode: 0o755 });
  }

  /** Returns a command line that runs as nobody, after the root script `setUp`, in namespaces without the host's processes. */
  function asUser(words: readonly string[], env: Strings = {}, setUp = ""): readonly string[] {
    const variables = Object.entries({ HOME: at("home"), PATH: at("bin"), ...env }).map((pair) =>
      pair.join("="),
    );
    return [
      ...["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec"],
      ...[`cd "$0"; chown -R nobody .; ${setUp}\n"$@"`, at("home")],
      ...[
        "setpriv",
        "--reuid=nobody",
        "--regid=65534",
        "--clear-groups",
        "env",
        "-i",
        ...variables,
        ...words,
      ],
    ];
  }

  const install = (env: Strings = {}, setUp = ""): Promise<Ran> =>
    run(asUser(["sh"], env, setUp), {}, script);

  async function expectRefusal(message: string, env: Strings = {}, setUp = ""): Promise<void> {
    installEarlier();
    const { code, errors } = await install(env, setUp);
    expect(errors).toContain(message);
    expect(errors).toMatch(/^error: .*\nnext: .*\n$/m);
    expect([code, readdirSync(bin), installed()]).toEqual([1, ["muster"], earlier]);
  }

  beforeEach(async () => {
    chmodSync(directory, 0o755);
    rmSync(at(""), { recursive: true, force: true });
    for (const name of ["bin", "home"]) mkdirSync(at(name), { recursive: true });
    provide([...basePrograms, "id", "getconf", "ldd", "curl", "sha256sum"]);
    fake(uname("Linux", "x86_64"));
    served.clear();
    await publish(binaryFor);
  });
  afterAll(async () => {
    await server.stop(true);
    rmSync(directory, { recursive: true });
  });

  test.each<[string, () => void]>([
    ["dash, curl and sha256sum", () => provide(["sh"], "dash")],
    ["zsh, the login shell of macOS", () => fake({ sh: `exec ${Bun.which("zsh")}` })],
    [
      "bash, wget and shasum",
      () => {
        for (const name of ["curl", "sha256sum"]) rmSync(at(`bin/${name}`));
        provide(["wget", "shasum"]);
        provide(["sh"], "bash");
      },
    ],
    [
      "BusyBox alone",
      () => {
        for (const name of ["curl", "getconf", "ldd"]) rmSync(at(`bin/${name}`));
        provide([...basePrograms, "id", "wget", "sha256sum"], "busybox");
      },
    ],
  ])("%s replace an earlier binary, but not with a missing or altered file", async (_, setUp) => {
    setUp();
    for (const target of targets) served.delete(`/blobs/${target}`);
    await expectRefusal("404");
    for (const target of targets)
      served.set(`/blobs/${target}`, () => new Response(binaryFor(target).replace("echo", "eval")));
    await expectRefusal("the SHA-256 of");
    await publish(binaryFor);
    const { code, out, errors } = await install();
    expect(out).toEndWith(`installed Muster ${version} as ${bin}/muster\n${agentHint}`);
    expect(errors).toContain(`export PATH="${bin}:$PATH"`);
    expect([code, readdirSync(bin)]).toEqual([0, ["muster"]]);
    expect(installed()).toContain(version);
  });

  test.each<[string, Strings, string]>([
    ["Linux on arm64", uname("Linux", "aarch64"), "arm64"],
    ["a Mac", uname("Darwin", "arm64"), "darwin-arm64"],
    ["a shell under Rosetta", { ...uname("Darwin", "x86_64"), sysctl: "echo 1" }, "darwin-arm64"],
  ])("%s gets its own binary", async (_, programs, target) => {
    fake(programs);
    expect((await install()).code).toBe(0);
    expect(installed()).toBe(binaryFor(target));
  });

  test.each<[string, Strings]>([
    ["Intel processor", { ...uname("Darwin", "x86_64"), sysctl: "exit 1" }],
    ["32-bit system", { ...uname("Linux", "aarch64"), getconf: "echo 32" }],
    ["musl", { ldd: "echo 'musl libc (x86_64)' >&2; exit 1" }],
    ["in WSL", uname("MINGW64_NT-10.0", "x86_64")],
    ["no Muster for Linux on riscv64", uname("Linux", "riscv64")],
    ["no Muster for FreeBSD", uname("FreeBSD", "amd64")],
  ])('an unsupported system is refused with "%s"', async (message, programs) => {
    fake(programs);
    await expectRefusal(message);
  });

  test.each([
    ["has 9 bytes instead of", "#!/bin/sh"],
    ["has 0 bytes instead of", ""],
    ["is a web page", "\n <!doctype html>"],
  ])('a wrong download is refused with "%s"', async (message, content) => {
    served.set(x64Path, () => new Response(content));
    await expectRefusal(message);
  });

  test("a binary that does not run is not installed", async () => {
    await publish(() => "#!/bin/sh\nkill -ILL $$\n");
    await expectRefusal("does not run on this system");
  });

  test.each([
    ["cannot write to", "chown root .local/bin"],
    ["noexec", "mount --bind .local/bin .local/bin; mount -o remount,bind,noexec .local/bin"],
    ["has 0 MiB free", "mount -t tmpfs -o size=4k none .local/bin; echo >.local/bin/full"],
  ])('an unusable directory is refused with "%s"', (message, setUp) => expectRefusal(message, {}, setUp));

  test("the binary of a service is not replaced", () => {
    const unit = `ExecStart="${bin}/muster" up --data-dir /var/lib/muster`;
    const setUp = `mount -t tmpfs none /etc/systemd/system; echo '${unit}' >/etc/systemd/system/muster.service`;
    return expectRefusal("an agent on this machine uses", {}, setUp);
  });

  test.each([
    ["up", 1],
    ["logs", 0],
  ])("while the binary runs the command %s, the script exits with %d", async (command, code) => {
    mkdirSync(bin, { recursive: true });
    cpSync("/bin/sh", join(bin, "muster"), { dereference: true });
    const start =
      'set -e; : >out; "$HOME/.local/bin/muster" -c "echo; while :; do /bin/sleep 1; done" "$0" >out &';
    const words = ["sh", "-c", `${start} until [ -s out ]; do /bin/sleep 0.1; done; sh`, command];
    expect((await run(asUser(words), {}, script)).code).toBe(code);
    expect(installed() === binaryFor("x64")).toBe(code === 0);
  });

  test("no truncated copy of the script changes anything", async () => {
    const cuts = `for length in $(/usr/bin/seq 0 61 ${script.length - 2}) ${script.length - 2}; do head -c $length script | sh; done`;
    writeFileSync(at("home/script"), script);
    expect((await run(asUser(["sh", "-c", cuts]))).out).toBe("");
    expect(readdirSync(at("home"))).toEqual(["script"]);
  });

  test("an interrupted download leaves no file", async () => {
    installEarlier();
    fake({ curl: "echo part; kill -INT $PPID" });
    expect((await install()).code).toBe(1);
    expect([readdirSync(bin), installed()]).toEqual([["muster"], earlier]);
  });

  test("the variables select a mirror and a directory, and a second run downloads nothing", async () => {
    served.clear();
    served.set("/mirror/muster-linux-x64", () => new Response(binaryFor("x64")));
    const env = { MUSTER_RELEASE_URL: `${server.url.origin}/mirror/`, MUSTER_INSTALL_DIR: "~/my tools/" };
    expect((await install(env)).code).toBe(0);
    served.clear();
    expect(
      await install({ ...env, MUSTER_INSTALL_DIR: "my tools", PATH: `${at("home/my tools")}:${at("bin")}` }),
    ).toEqual({
      code: 0,
      out: `Muster ${version} is already installed as ${at("home/my tools/muster")}\n${agentHint}`,
      errors: "",
    });
  });

  test("another muster that comes first on PATH is named", async () => {
    fake({ muster: "" });
    const { errors } = await install({ PATH: `${at("bin")}:${bin}` });
    expect(errors).toContain(`runs another copy, ${at("bin/muster")}\n`);
  });

  test("the action installs the release of its own version from its own repository", async () => {
    const command = /^ +run: (.*)/m.exec(readFileSync(join(project, "action.yml"), "utf8"))?.[1] ?? "";
    const runner = { ...github, GITHUB_PATH: at("home/path"), RUNNER_TEMP: at("home/temp") };
    function act(directory: string, env: Strings = {}): Promise<Ran> {
      const GITHUB_ACTION_PATH = at(`home/${directory}`);
      for (const path of ["package.json", "packaging/release"])
        cpSync(join(project, path), join(GITHUB_ACTION_PATH, path), { recursive: true });
      return run(asUser(["sh", "-ec", command], { ...runner, GITHUB_ACTION_PATH, ...env }));
    }

    const missing = await act("_actions/other/repo/v1");
    expect(missing.out).toStartWith(`::error::cannot download the release v${version} of other/repo;`);
    expect([missing.code, existsSync(runner.GITHUB_PATH)]).toEqual([1, false]);

    const env = { GITHUB_REPOSITORY: "user/application" };
    expect(await act("_actions/owner/repo/release/v1", env)).toMatchObject({ code: 0, errors: "" });
    const added = readFileSync(runner.GITHUB_PATH, "utf8").trim();
    expect(readFileSync(join(added, "muster"), "utf8")).toBe(binaryFor("x64"));
    expect((await act("checkout")).out).toContain("already installed");
  });
});
