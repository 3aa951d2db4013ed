import { afterAll, expect, spyOn, test } from "bun:test";
import {
  chmodSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { hasPrograms } from "../../../../test/integration/machine-needs.ts";
import type { CliContext } from "../../terminal/console.ts";
import { runCli } from "../../run-cli.ts";
import * as self from "../self-command.ts";
import { systemdUnit, unitMark, upArgumentsOf } from "./service-unit.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-install-"));
afterAll(() => rmSync(directory, { recursive: true }));

// `install` refuses a clone that root does not own, so a system program takes the place of Muster.
const selfCommand = spyOn(self, "selfCommand").mockReturnValue([realpathSync("/bin/true")]);
afterAll(() => selfCommand.mockRestore());

const muster = (...args: readonly string[]) => musterWith({}, args);

async function musterWith(env: CliContext["env"], args: readonly string[]) {
  let out = "";
  let errors = "";
  const context: CliContext = {
    env: { MUSTER_CONFIG: "/dev/null", ...env },
    exitCode: 0,
    console: {
      write: async (data) => void (out += String(data)),
      writeError: async (data) => void (errors += String(data)),
      input: async function* () {},
      interrupted: new AbortController().signal,
      terminal: undefined,
    },
  };
  return { code: await runCli(args, context), out, errors };
}

test("a dry run prints the unit, with the flags of the service, and writes nothing", async () => {
  const unit = join(directory, "dry.service");
  const { code, out } = await muster("install", "--dry-run", "--unit", unit, "--", "--zone", "rack2");
  expect([code, existsSync(unit)]).toEqual([0, false]);
  expect(out.startsWith(`${unitMark}\n[Unit]\n`)).toBe(true);
  expect(out).toMatch(/^ExecStart=.* up --data-dir \/var\/lib\/muster --zone rack2$/m);
  for (const line of ["KillMode=process", "Delegate=yes", "Restart=on-failure", "LimitNOFILE=524288"])
    expect(out.split("\n")).toContain(line);
});

test("the service uses the given socket, and rejects flags that would not keep an agent running", async () => {
  const { out } = await muster("--socket", "/run/my.sock", "install", "--dry-run");
  expect(out).toMatch(/^ExecStart=.* up --data-dir \/var\/lib\/muster --socket \/run\/my.sock$/m);
  for (const flag of ["--detach", "--show-config"])
    expect((await muster("install", "--dry-run", "--", flag)).code).toBe(2);
});

test("sources that another user can change are refused, and nothing is written", async () => {
  const unit = join(directory, "sources.service");
  selfCommand.mockReturnValueOnce([realpathSync("/bin/true"), join(directory, "main.ts")]);
  chmodSync(directory, 0o770);
  const { code, errors } = await muster("install", "--no-start", "--unit", unit);
  expect(errors).toContain(`a user other than root can change ${directory},`);
  expect([code, existsSync(unit)]).toEqual([1, false]);
});

test("install is idempotent, and uninstall removes the unit", async () => {
  const unit = join(directory, "muster.service");
  const words = ["--no-start", "--unit", unit, "--json"];
  expect(JSON.parse((await muster("install", ...words)).out)).toMatchObject({
    changed: true,
    started: false,
  });
  expect(statSync(unit).mode & 0o777).toBe(0o644);
  const dropIn = join(directory, "docker.service.d/muster.service.conf");
  expect(readFileSync(dropIn, "utf8")).toMatch(/ muster\.service .+ internal-forward\n$/);
  expect(JSON.parse((await muster("install", ...words)).out)).toMatchObject({ changed: false });
  // Skip this part on a host with systemd, which does not know this unit's name.
  if (!existsSync("/run/systemd/system")) {
    expect((await muster("uninstall", "--unit", unit)).out).toContain("removed; containers keep running");
    expect([unit, dropIn].filter((path) => existsSync(path))).toEqual([]);
    expect((await muster("uninstall", "--unit", unit)).out).toContain("nothing was changed");
  }
});

test("a unit that muster install did not write is left untouched", async () => {
  const unit = join(directory, "own.service");
  writeFileSync(unit, "[Unit]\n");
  for (const command of ["install", "uninstall"]) {
    const { code, errors } = await muster(command, "--unit", unit);
    expect([code, errors]).toEqual([1, expect.stringContaining("was not written by muster install")]);
  }
  expect(readFileSync(unit, "utf8")).toBe("[Unit]\n");
});

test("flags that up would reject are rejected at install time, not by a restart loop", async () => {
  const unit = join(directory, "bad.service");
  for (const flags of [
    ["--zome", "x"],
    ["--cpu", "much"],
    ["--invite", "a", "--invite-file", "b"],
  ]) {
    const { code, errors } = await muster("install", "--unit", unit, "--", ...flags);
    expect([flags, code, errors]).toEqual([flags, 2, expect.stringContaining("muster up would refuse")]);
  }
  const inPlace = join(directory, "muster.yaml");
  writeFileSync(inPlace, "zone: rack2\n");
  for (const [output, ...flags] of [
    ["foreground", "--zone", "x", "--detach"],
    ["absolute path", "--config", relative(process.cwd(), inPlace)],
    ["absolute path", "--invite-file", "invite"],
    ["pass that with --invite-file", "--join", "10.0.0.1:7440", "--invite", "muster1.a.b"],
  ]) {
    const { code, errors } = await muster("install", "--unit", unit, "--", ...flags);
    expect([flags, code, errors]).toEqual([flags, 2, expect.stringContaining(output ?? "")]);
  }
  expect((await muster("install", "--unit", unit, "--data-dir", "")).code).toBe(2);
  expect((await muster("install", "--unit", unit, "--", "--zone", "a\nExecStartPre=/bin/sh")).code).toBe(2);
  expect(existsSync(unit)).toBe(false);
});

test.skipIf(!hasPrograms("systemd's check of the unit", ["systemd-analyze"]))(
  "systemd-analyze accepts the unit, and arguments are quoted correctly",
  async () => {
    const unit = join(directory, "checked.service");
    const strange = 'a b"c\\d$HOME%n';
    const text = systemdUnit({
      command: ["/bin/true"],
      dataDirectory: "/srv/my data",
      flags: ["--name", strange],
    });
    expect(text).toContain('"/srv/my data" --name "a b\\"c\\\\d$$HOME%%n"');
    writeFileSync(unit, text);
    const child = Bun.spawn(["systemd-analyze", "verify", "--man=no", unit], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    const output = (await new Response(child.stderr).text()) + (await new Response(child.stdout).text());
    const own = output.split("\n").filter((line) => line.includes("checked.service"));
    expect([own, await child.exited]).toEqual([[], 0]);
  },
);

test("a service with the WebSocket transport gets the proxy in a file that only root can read", async () => {
  const unit = join(directory, "proxy.service");
  const file = `${unit}.d/proxy.env`;
  const install = ["install", "--no-start", "--unit", unit, "--"];
  const env = { HTTPS_PROXY: "http://ann:hunter$2@proxy:3128" };
  await musterWith(env, install);
  expect(existsSync(file)).toBe(false);
  const { out } = await musterWith(env, [...install, "--join", "wss://example.com/n1"]);
  expect(out + readFileSync(unit, "utf8")).not.toContain("hunter");
  expect(statSync(file).mode & 0o777).toBe(0o600);
  // A later shell without the variables must not disconnect the machine.
  await muster(...install, "--transport", "websocket");
  expect(readFileSync(unit, "utf8")).toContain(`\nEnvironmentFile=-${file}\n`);
  expect(readFileSync(file, "utf8")).toBe('HTTPS_PROXY="http://ann:hunter\\$2@proxy:3128"\n');
});

/** Runs `install` on the unit, and returns the flags in effect. */
async function installed(unit: string, ...args: readonly string[]): Promise<string> {
  const { code, out, errors } = await muster("install", "--no-start", "--json", "--unit", unit, ...args);
  expect([code, errors]).toEqual([0, ""]);
  const { flags } = JSON.parse(out);
  expect(upArgumentsOf(readFileSync(unit, "utf8"))).toEqual(flags);
  return flags.join(" ");
}

test("a repeated install keeps the earlier flags, replaces the given ones, and drops the named ones", async () => {
  const unit = join(directory, "repeated.service");
  const places = "--data-dir /srv/m --socket /run/m.sock";
  const first = `${places} -- --zone=a --label x=1 --label y=2 --outbound-only`;
  const all = first.replace("-- ", "");
  expect(await installed(unit, ...first.split(" "))).toBe(all);
  expect((await muster("install", "--no-start", "--unit", unit)).out).toContain(`unchanged\nflags: ${all}\n`);
  expect(await installed(unit, "--", "--name", "n1", "--label", "z=3", "--zone", "b")).toBe(
    `${places} --zone b --label x=1 --label y=2 --label z=3 --outbound-only --name n1`,
  );
  const drops = ["--drop", "label", "--drop=--outbound-only", "--drop", "socket", "--drop", "cpu"];
  expect(await installed(unit, ...drops)).toBe("--data-dir /srv/m --zone b --name n1");
  expect(await installed(unit, "--data-dir", "/srv/n")).toBe("--data-dir /srv/n --zone b --name n1");
  expect(await installed(unit, "--drop", "data-dir")).toBe("--data-dir /var/lib/muster --zone b --name n1");
});

test("a repeated install replaces and drops the entries of a list by key, except for --join", async () => {
  const unit = join(directory, "lists.service");
  const flags = async (line: string) => (await installed(unit, ...line.split(" "))).replace(/^\S+ \S+ /, "");
  await flags("-- --label=a=1,b=2 --refuse-namespace x --join 10.0.0.1 --registry-mirror docker.io=m:1");
  const second = "-- --label b=3 --refuse-namespace y --join 10.0.0.2 --registry-mirror docker.io=m:2";
  const lists = "--label a=1 --label b=3 --refuse-namespace x --refuse-namespace y";
  const rest = "--join 10.0.0.2 --registry-mirror docker.io=m:2";
  expect(await flags(second)).toBe(`${lists} ${rest}`);
  expect(await flags(second)).toBe(`${lists} ${rest}`);
  expect(await flags("--drop label=a --drop label=c --drop refuse-namespace=y")).toBe(
    `--label b=3 --refuse-namespace x ${rest}`,
  );
});

test("the flags of a unit with quoted and repeated flags are kept, except for the invite", async () => {
  const unit = join(directory, "old.service");
  const start = `"/opt/my bin/muster" up --data-dir /srv/m --join 10.0.0.1:7440 --invite-file /run/muster-invite --data-dir "/srv/a \\"b\\" 5%% $$x"`;
  writeFileSync(unit, `${unitMark}\n[Service]\nExecStart=${start}\n`);
  expect((await muster("install", "--dry-run", "--unit", unit)).errors).toContain(
    "--invite-file is not kept",
  );
  expect(await installed(unit)).toBe('--data-dir /srv/a "b" 5% $x --join 10.0.0.1:7440');
});

test.each([
  ["--zone a", ["--drop", "zome"], "--zome is not a flag"],
  ["--zone a", ["--drop", "zone=a"], "--zone has no entries"],
  ["--vm-dir /a --outbound-only", ["--", "--vm-dir"], "--vm-dir needs a value"],
  ["--zone a", ["--", "--cpu", "much"], "muster up would refuse"],
  ["--invite-file /etc/invite", [], "has not joined a fleet yet"],
  ["--zone $ZONE", [], "has been edited"],
  ["--zone 'a b'", [], "has been edited"],
])("a unit with %s stays as it is after a refused install %j", async (flags, args, error) => {
  const unit = join(directory, "refused.service");
  const text = `${unitMark}\n[Service]\nExecStart=/usr/bin/muster up --data-dir /srv/m ${flags}\n`;
  writeFileSync(unit, text);
  expect((await muster("install", "--no-start", "--unit", unit, ...args)).errors).toContain(error);
  expect(readFileSync(unit, "utf8")).toBe(text);
});
