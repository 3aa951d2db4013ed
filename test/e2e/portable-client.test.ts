/**
 * Runs the client as on a Mac, as far as Linux allows: without /proc and /sys, with bsdtar as tar, and without GNU's
 * find, du and sync. On Linux, Bun needs /proc for `realpath`, so no path of these tests leads through a symlink.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import {
  appendFileSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { linuxCommands } from "../../src/cli/linux-commands.ts";
import { allPids, argumentsOf } from "../../src/lab/processes.ts";
import { canRun } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { Laptop } from "./sshd.ts";

const withoutProc = `mount --rbind /proc "$0/proc"; mount -t tmpfs none /sys; mount -t tmpfs none /proc; exec "$@"`;
const programs = {
  tar: 'exec bsdtar "$@"',
  find: "exit 64",
  du: "exit 64",
  // The sync of macOS ignores its arguments.
  sync: "",
  // The pgrep of macOS needs no /proc.
  pgrep: `exec unshare -m sh -c 'mount --rbind "$HOME/proc" /proc; exec ${Bun.which("pgrep")} "$@"' sh "$@"`,
};

const isReady = canRun("the client without /proc", ["ssh", "sshd", "bsdtar", "pgrep", ...missingTools()]);

describe.skipIf(!isReady)("a client without /proc and GNU tools", () => {
  let fleet: Fleet;
  let laptop: Laptop;
  const local = (name: string): string => join(laptop.home, name);
  const muster = (...words: readonly string[]) =>
    laptop.text("--host", "ssh://root@n1", "-n", "shop", ...words);
  const differences = (one: string, other: string) => mustRun(["diff", "-r", local(one), local(other)]);

  beforeAll(async () => {
    fleet = await Fleet.up("mac", 1);
    laptop = await Laptop.beside(fleet);
    for (const [name, script] of Object.entries(programs))
      writeFileSync(local(`bin/${name}`), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    mkdirSync(local("proc"));
    laptop.wrapper = ["unshare", "--mount", "sh", "-ec", withoutProc, laptop.home];
    for (const name of ["rows", "._rows", "café", "@types/a"])
      await Bun.write(local(`@files/${name}`), randomBytes(100_000));
    await muster("volume", "import", "volume:db", local("@files"));
    writeFileSync(local("settings"), "embedded\n");
    writeFileSync(local("web.env"), "GREETING=hello\n");
    const web = {
      image: fleet.image,
      command: ["sh", "-c", "trap 'exit 0' TERM; echo $$GREETING; sleep 1000 & wait"],
      env_file: "web.env",
      volumes: ["db:/db", "./settings:/settings:ro"],
    };
    writeFileSync(
      local("compose.yaml"),
      JSON.stringify({ name: "shop", services: { web }, volumes: { db: {} } }),
    );
    await muster("apply", "-f", local("compose.yaml"), "--wait");
  });
  afterAll(async () => {
    await fleet?.down();
  });

  test("ps, logs and exec show the applied project", async () => {
    expect(await muster("ps")).toMatch(/ web +1\/1 /);
    expect(await muster("logs", "web")).toContain("hello");
    expect(await muster("exec", "web", "--", "cat", "/settings")).toBe("embedded\n");
  });

  test("an exported volume equals the imported folder", async () => {
    await muster("volume", "export", "volume:db", local("exported"));
    expect(await differences("@files", "exported")).toBe("");
  });

  test("cp copies a folder in both directions, and merges it into an earlier copy", async () => {
    await muster("cp", local("@files"), "web:/tmp");
    await Bun.write(local("back/@files/@types/a"), "old");
    await muster("cp", "web:/tmp/@files", local("back"));
    expect(await differences("@files", "back/@files")).toBe("");
  });

  test("cp refuses a target that another user could replace, before it writes anything", async () => {
    const [parent, target] = [local("shared"), local("shared/target")];
    mkdirSync(target, { recursive: true });
    const copy = () => laptop.run("--host", "ssh://root@n1", "-n", "shop", "cp", "web:/tmp/@files", target);
    for (const path of [parent, target])
      for (const [owner, mode] of [
        [0, 0o775],
        [0, 0o757],
        [65_534, 0o1755],
      ] as const) {
        chownSync(path, owner, 0);
        await mustRun(["chmod", mode.toString(8), path]);
        expect((await copy()).errors).toContain(`another user may write to ${path},`);
        expect(readdirSync(target)).toEqual([]);
        chownSync(path, 0, 0);
        await mustRun(["chmod", "1777", path]);
      }
    expect(await copy()).toMatchObject({ code: 0 });
  });

  test("doctor checks the remote machine, and the commands that need Linux print their help", async () => {
    expect((await laptop.run("--host", "ssh://root@n1", "doctor")).out).toContain("CHECK");
    for (const name of Object.keys(linuxCommands))
      expect(await laptop.text("help", name)).toContain(`muster ${name}`);
  });

  test.each(["ssh times out", "muster is killed"])("a hanging ProxyCommand ends when %s", async (event) => {
    const isKilled = event === "muster is killed";
    const [host, pidFile] = [isKilled ? "killed" : "slow", local(`${isKilled}.pid`)];
    const proxy = `ProxyCommand sh -c 'echo $$ >${pidFile}.new; mv ${pidFile}.new ${pidFile}; exec sleep 600'`;
    appendFileSync(local("ssh_config"), `Host ${host}\nConnectTimeout ${isKilled ? 600 : 3}\n${proxy}\n`);
    const command = laptop.start("--host", `ssh://${host}`, "ps");
    await waitFor("the proxy runs", () => existsSync(pidFile) || notYet("no pid"));
    if (isKilled) command.kill("SIGKILL");
    expect(await command.exited).toBe(isKilled ? 137 : 3);
    const proxyPid = Number(readFileSync(pidFile, "utf8"));
    await waitFor("ssh, its proxy and its sockets are gone", () => {
      const left = allPids().flatMap((pid) => {
        const words = argumentsOf(pid)?.join(" ") ?? "";
        return words.includes(local("run")) || (pid === proxyPid && words !== "") ? words : [];
      });
      return left.length + readdirSync(local("run")).length === 0 || notYet(left.join("\n"));
    });
  });
});
