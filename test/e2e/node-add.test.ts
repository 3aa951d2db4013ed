/** `muster node add` from a laptop without an agent. The tests run in order, and build one fleet. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { shellQuote } from "../../src/format/shell-quote.ts";
import { allPids, argumentsOf, parentOf } from "../../src/lab/processes.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, run } from "./binary.ts";
import { installBuildah, writeWebContext } from "./buildah.ts";
import { Fleet } from "./fleet.ts";
import { Laptop } from "./sshd.ts";

/** A fake systemctl that runs the unit's command, and counts an exit as a restart. /run/pause blocks it. */
const systemctl = `unit=/etc/systemd/system/muster.service
is_active() { kill -0 "$(cat /run/service.pid)"; } 2>/dev/null
while [ -e /run/pause ] && [ "$1" != cat ]; do sleep 0.1; done
case "$1" in
  cat) cat $unit ;;
  enable) eval "setsid $(sed -n 's/^ExecStart=//p' $unit) >/run/journal 2>&1 </dev/null &"; echo $! >/run/service.pid ;;
  stop | disable) while is_active && kill "$(cat /run/service.pid)"; do sleep 0.1; done ;;
  show) if is_active; then echo 0; else echo 1; fi ;;
esac`;

/** A fake sudo that admits only ann. Its setuid helper exists only in the machine's private /run. */
const sudo = `[ "$1 $(id -un)" = "-n ann" ] || { echo "sudo: a password is required" >&2; exit 1; }
shift; exec /run/setpriv --reuid=0 --regid=0 --clear-groups "$@"`;

/** Signals processes that may have exited already. */
const signal = (name: string, pids: readonly number[]) =>
  run(["sh", "-c", `kill -${name} ${pids.join(" ")}`]);

const runsSsh = (parent: number) =>
  allPids().some((pid) => parentOf(pid) === parent && argumentsOf(pid)?.includes("-S"));

const isSkipped = !canRun("node add", [
  ...missingTools(),
  "ssh",
  "sshd",
  "fish",
  "setpriv",
  "wg",
  "wireguard-go",
]);

describe.skipIf(isSkipped)("node add", () => {
  let fleet: Fleet;
  let laptop: Laptop;
  const sh = (machine: string, script: string) => fleet.lab("exec", machine, "--", "sh", "-ec", script);
  const fake = (machine: string, name: string, script: string) =>
    sh(
      machine,
      `printf '#!/bin/sh\\n%s\\n' ${shellQuote(script)} >/run/bin/${name}; chmod 755 /run/bin/${name}`,
    );
  const add = (...args: string[]) => laptop.text("node", "add", ...args);
  const tokenFile = (machine: string) => sh(machine, "cat /run/muster-invite || true");
  const installed = (machine: string) => sh(machine, "find /usr/local/bin -type f -printf '%f %i %T@\\n'");
  const invites = async () => (await fleet.client("n1").invites()).invites;

  async function refusal(...args: string[]): Promise<string> {
    const { code, errors } = await laptop.run("node", "add", ...args);
    expect(code, errors).not.toBe(0);
    return errors;
  }

  beforeAll(async () => {
    fleet = await Fleet.up("nadd", 3, { empty: ["n1", "n2", "n3"], nat: ["n3"] });
    laptop = await Laptop.beside(fleet, { installsMuster: false });
    const passwd = join(laptop.home, "passwd");
    writeFileSync(passwd, readFileSync(passwd, "utf8").replace(/^(ann:.*:).*$/m, `$1${Bun.which("fish")}`));
    await fake("n1", "sudo", sudo);
    await sh(
      "n1",
      'install -m 4755 "$(command -v setpriv)" /run; echo "printf Welcome" >/etc/fish/config.fish',
    );
    await fake("n2", "systemctl", systemctl);
    await fake("n2", "journalctl", "cat /run/journal");
    await sh("n2", "mkdir -p /run/systemd/system");
  });
  afterAll(async () => {
    await fleet?.down();
  });

  test("an account without sudo is refused", async () => {
    expect(await refusal("--new-fleet", "bob@n1")).toContain("as root: sudo: a password is required");
    expect(await installed("n1")).toBe("");
  });

  test("--new-fleet creates a fleet and a context through sudo and a fish that prints a greeting", async () => {
    expect(await add("--new-fleet", "n1")).toMatch(/^n1 \(\w+\) is the first member of a new fleet\n$/);
    expect(JSON.parse(await laptop.text("whoami", "--json"))).toMatchObject({
      caller: "ann",
      role: "operator",
    });
  });

  test.if(isLong)("a truncated copy of the binary is removed", async () => {
    await fake("n2", "cat", "exec head -c 100000");
    const errors = await refusal("root@n2");
    await sh("n2", "rm /run/bin/cat");
    expect(errors).toContain("the copy has a different SHA-256");
    expect(await installed("n2")).toBe("");
  });

  test.if(isLong)("a machine needs --binary if the client has no binary for it", async () => {
    expect((await laptop.runFromSource("node", "add", "root@n2")).errors).toContain("has no binary to copy");
    await fake("n2", "uname", `echo Linux ${process.arch === "x64" ? "aarch64" : "x86_64"}`);
    expect(await refusal("root@n2", "--binary", binaryPath)).toMatch(
      /but the binary is for Linux.*\nnext: pass --binary/,
    );
    await sh("n2", "rm /run/bin/uname");
    expect(await refusal("root@n2", "--binary", "/bin/true")).toContain("the file is not Muster");
    expect(await installed("n2")).toBe("");
  });

  test.if(isLong)("a missing package is installed only with --install-packages", async () => {
    await sh("n2", "mount --bind /dev/null /usr/bin/conmon; hostname n1");
    await fake("n2", "apt-get", 'case "$*" in *install*-y*conmon*) umount /usr/bin/conmon ;; esac');
    expect(await refusal("root@n2")).toMatch(
      /apt-get install --no-remove conmon\nnext: add --install-packages/,
    );
    // The taken name stops the command after doctor has passed.
    expect(await refusal("root@n2", "--install-packages")).toContain("would be named n1, but the node");
    await sh("n2", "hostname n2");
  });

  test.if(isLong)("a machine that cannot reach the fleet keeps no token and no service", async () => {
    await fleet.lab("cut", "n2");
    const errors = await refusal("root@n2");
    await fleet.lab("heal");
    expect(errors).toMatch(/the agent did not start on ssh:\/\/root@n2\n.*10\.99\.0\.1:7440/);
    expect(await invites()).toEqual([]);
    expect(await tokenFile("n2")).toBe("");
    expect(await sh("n2", "ls /etc/systemd/system")).not.toContain("muster.service");
  });

  for (const fault of ["Ctrl-C", "a broken connection"])
    test.if(isLong)(`${fault} during the join leaves no invite and no token file`, async () => {
      await sh("n2", "touch /run/pause");
      const command = laptop.start("node", "add", "root@n2");
      const token = await waitFor(
        "n2 has a token",
        async () => (await tokenFile("n2")).trim() || notYet("no file"),
      );
      expect(await sh("n2", "stat -c %a /run/muster-invite")).toBe("600\n");
      expect(await invites()).toMatchObject([{ once: true }]);
      expect(allPids().filter((pid) => argumentsOf(pid)?.join().includes(token))).toEqual([]);
      const connections = allPids().filter(
        (pid) => parentOf(pid) === command.pid && argumentsOf(pid)?.includes("-N"),
      );
      // A terminal sends the signal to ssh too. On a busy machine, ssh exits before the command runs again.
      command.kill("SIGSTOP");
      if (fault === "Ctrl-C") command.kill("SIGINT");
      await signal("INT", connections);
      await waitFor("ssh has exited", async () => !runsSsh(command.pid) || notYet("it runs"));
      command.kill("SIGCONT");
      expect(await command.exited).toBe(fault === "Ctrl-C" ? 130 : 3);
      expect(await invites()).toEqual([]);
      await waitFor(
        "the token file is gone",
        async () => (await tokenFile("n2")) === "" || notYet("it exists"),
      );
      await sh("n2", "rm /run/pause; flock /run/muster-node-add.lock true");
    });

  test.if(isLong)("the next attempt revokes the invite of a killed client", async () => {
    await sh("n2", "touch /run/pause");
    const command = laptop.start("node", "add", "root@n2");
    await waitFor("n2 has a token", async () => (await tokenFile("n2")) || notYet("no file"));
    await signal("KILL", [command.pid, ...allPids().filter((pid) => parentOf(pid) === command.pid)]);
    await command.exited;
    expect(await invites()).toHaveLength(1);
    await waitFor(
      "the token file is gone",
      async () => (await tokenFile("n2")) === "" || notYet("it exists"),
    );
    await sh("n2", "rm /run/pause; flock /run/muster-node-add.lock true");
    expect(await refusal("root@n2", "--", "--name=n1")).toContain("revoked the invite of an earlier attempt");
    expect(await invites()).toEqual([]);
  });

  test("one command adds a machine with systemd over IPv6 and a machine behind NAT", async () => {
    const added = await add("--json", "root@fd99::1:2", "root@10.99.0.3:2222", "--", "--zone", "home");
    expect(JSON.parse(added)).toMatchObject([
      { name: "n2", result: "joined" },
      { name: "n3", result: "joined" },
    ]);
    await fleet.untilAllAlive();
    expect((await fleet.nodes("n1")).filter(({ zone }) => zone === "home")).toHaveLength(2);
    expect(await sh("n2", "cat /etc/systemd/system/muster.service")).toContain(
      "ExecStart=/usr/local/bin/muster up",
    );
    expect([await invites(), await tokenFile("n2"), await tokenFile("n3")]).toEqual([[], "", ""]);
    await waitFor(
      "the machine behind NAT can take replicas",
      async () =>
        (await fleet.nodes("n1")).every(({ taints = [] }) => taints.length === 0) || notYet("it has a taint"),
    );
  });

  test.if(isLong && canRun("the build on a laptop", ["buildah"]))(
    "all machines run a Compose project that the laptop builds, without a registry",
    async () => {
      installBuildah(join(laptop.home, "bin"), join(laptop.home, "storage"));
      writeWebContext(join(laptop.home, "web"));
      const file = join(laptop.home, "compose.yaml");
      const web = { build: { context: "web", args: { TEXT: "hello" } }, deploy: { mode: "global" } };
      writeFileSync(file, JSON.stringify({ name: "default", services: { web } }));
      await laptop.text("apply", "-f", file, "--build", "--builder=buildah", "--wait");
      const replicas = await waitFor("each machine runs a replica", async () => {
        const all = fleet.containers("web");
        return all.length === 3 ? all : notYet(`${all.length} replicas`);
      });
      expect(replicas.map(({ machine }) => machine).toSorted()).toEqual(["n1", "n2", "n3"]);
      const fetchPage = ["default-web", "/busybox", "wget", "-qO-", "http://web:8080"];
      await laptop.text(
        "run",
        "--name=fetch",
        "--completions=1",
        "--constraint=node=n3",
        "--wait",
        ...fetchPage,
      );
      expect(await laptop.text("logs", "fetch")).toContain("hello");
      for (const name of ["fetch", "web"]) await laptop.text("delete", name, "--yes", "--wait");
    },
  );

  test("a second run changes nothing, and continues after a host that fails", async () => {
    const state = async () => [await installed("n3"), (await fleet.client("n3").status()).pid];
    const before = await state();
    const { code, out, errors } = await laptop.run("node", "add", "--new-fleet", "n1", "eve@n2", "root@n3");
    expect(out).toMatch(/^n1 \S+ is already a member\nn3 \S+ is already a member\n$/);
    expect(errors).toContain("ssh://eve@n2 refused the login");
    expect(code).toBe(3);
    expect(await state()).toEqual(before);
  });

  test.if(isLong)("a stopped member starts again with the flags of its service", async () => {
    await fleet.lab("kill-agent", "n2");
    const { out } = await laptop.runFromSource("node", "add", "root@n2");
    expect(out).toContain("its agent is running again");
    expect((await fleet.nodes("n2")).find(({ self }) => self)?.zone).toBe("home");
  });

  test.if(isLong)(
    "a stopped member keeps its flags beside new ones, and its unit after a failed start",
    async () => {
      const unit = () => sh("n2", "cat /etc/systemd/system/muster.service");
      const before = await unit();
      await fleet.lab("kill-agent", "n2");
      expect(await refusal("root@n2", "--", "--listen", "10.99.0.77:7440")).toContain(
        "the agent did not start",
      );
      expect(await unit()).toBe(before);
      await add("root@n2", "--", "--label", "disk=ssd");
      expect((await fleet.nodes("n2")).find(({ self }) => self)).toMatchObject({
        zone: "home",
        labels: { disk: "ssd" },
      });
      expect(await unit()).not.toContain("--invite-file");
    },
  );

  test.if(isLong)("a member behind NAT can add a machine", async () => {
    await sh("n2", "/usr/local/bin/muster down --forget");
    await waitFor(
      "n3 knows that n2 has left",
      async () =>
        (await fleet.nodes("n3")).every(({ name, status }) => name !== "n2" || status === "left") ||
        notYet("listed"),
    );
    expect(await add("--host", "ssh://root@n3", "root@n2")).toContain("joined the fleet");
    expect(await sh("n2", "cat /etc/systemd/system/muster.service")).not.toContain("--zone");
    expect(await invites()).toEqual([]);
  });

  test.if(isLong)("an editor cannot add a machine", async () => {
    await fleet.text("n1", "access", "add", "bob", "--role", "editor", "-A");
    expect(await refusal("--host", "ssh://bob@n1", "root@n2")).toContain("needs the operator role");
  });

  test.if(isLong)(
    "a machine that joined after a key rotation is recognized, and keeps its name",
    async () => {
      await fleet.lab("kill-agent", "n3");
      await fleet.untilDead("n1", "n3");
      await fleet.text("n1", "node", "forget", "n3", "--yes");
      await sh("n3", "/usr/local/bin/muster down --forget");
      const block =
        "table ip block { chain udp_out { type filter hook forward priority -1; ip protocol udp drop; }; }";
      await fleet.lab("exec", "r3", "--", "nft", block);
      const flags = ["--binary", binaryPath, "--", "--name", "pi"];
      expect((await laptop.runFromSource("node", "add", "root@n3", ...flags)).errors).toContain(
        "taint no-overlay",
      );
      await fleet.lab("exec", "r3", "--", "nft", "delete table ip block");
      await fleet.lab("kill-agent", "n3");
      expect(await add("root@n3")).toMatch(/^pi \S+ was already a member/);
    },
  );

  test.if(isLong)("a member of another fleet is refused, even if its agent is stopped", async () => {
    expect(await refusal("--new-fleet", "root@n2")).toContain("the context fleet already exists");
    expect(await refusal("--new-fleet", "--context-name=b", "root@n2")).toContain("is already a member");
    await sh("n2", "/usr/local/bin/muster down --forget");
    await add("--new-fleet", "--context-name=b", "root@n2");
    await fleet.lab("kill-agent", "n2");
    expect(await refusal("--context=fleet", "root@n2")).toMatch(
      /is a member of the fleet.*\n.*ssh root@n2 muster down --forget/,
    );
  });
});
