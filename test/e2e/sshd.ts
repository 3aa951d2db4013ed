/**
 * A real sshd on lab machines, and a simulated laptop on the lab's switch. Accounts and keys exist only in
 * the lab.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { binaryPath, mustRun, run, type Ran } from "./binary.ts";
import type { Fleet } from "./fleet.ts";

/** `cut` may log in but not forward sockets. `eve` has no key. */
const accounts = ["root", "ann", "bob", "cut", "eve"];

/** Newer OpenSSH releases consist of several binaries, and penalise addresses with failed logins. */
export function versionSettingsOf(sshd: string): readonly string[] {
  return Object.entries({ "sshd-session": "SshdSessionPath", "sshd-auth": "SshdAuthPath" })
    .filter(([program]) => existsSync(join(dirname(sshd), program)))
    .flatMap(([program, key]) => [`${key} ${join(dirname(sshd), program)}`, "PerSourcePenalties no"]);
}

export class Laptop {
  /** The laptop's home directory, which also contains its forwarded sockets. */
  readonly home: string;
  /** A command that runs the program, which follows as its arguments. */
  wrapper: readonly string[] = [];
  readonly #fleet: Fleet;

  private constructor(fleet: Fleet) {
    this.#fleet = fleet;
    this.home = join(fleet.directory, "pc");
  }

  /**
   * Creates a laptop whose ssh knows each machine by name, and logs in as ann by default. A router forwards
   * its port 2222 to its machine. Each machine has /run/bin first in its PATH.
   */
  static async beside(fleet: Fleet, { installsMuster = true } = {}): Promise<Laptop> {
    const laptop = new Laptop(fleet);
    const { home } = laptop;
    for (const folder of ["bin", "run"]) mkdirSync(join(home, folder), { recursive: true });
    for (const key of ["key", "host-key"])
      await mustRun(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", join(home, key)]);
    const machines = await fleet.status();
    const write = (name: string, lines: readonly string[], mode = 0o644): void =>
      writeFileSync(join(home, name), `${lines.join("\n")}\n`, { mode });
    write("known_hosts", [`lab ${readFileSync(join(home, "host-key.pub"), "utf8")}`]);
    write("ssh_config", [
      ...["Host stranger", `HostName ${machines[0]?.address}`, "HostKeyAlias stranger"],
      ...machines.flatMap(({ name, address, routerAddress }) => [
        `Host ${name}`,
        `HostName ${routerAddress ?? address}`,
        ...(routerAddress === undefined ? [] : ["Port 2222"]),
      ]),
      ...[
        "Host *",
        "User ann",
        "HostKeyAlias lab",
        "BatchMode yes",
        "IdentitiesOnly yes",
        "IdentityAgent none",
      ],
      ...[`IdentityFile ${home}/key`, `UserKnownHostsFile ${home}/known_hosts`],
    ]);
    // ssh takes the home directory from the account, not from the environment.
    write("bin/ssh", ["#!/bin/sh", `exec ${Bun.which("ssh")} -F ${home}/ssh_config "$@"`], 0o755);
    const id = (index: number): number => (index === 0 ? 0 : 61_000 + index);
    write("passwd", [
      ...accounts.map((name, index) => `${name}:*:${id(index)}:${id(index)}::/run:/bin/sh`),
      "sshd:*:61100:61100::/run/sshd:/bin/false",
    ]);
    write(
      "shadow",
      accounts.map((name) => `${name}:*:::::::`),
    );
    const sshd = Bun.which("sshd") ?? "";
    write("sshd_config", [
      ...[`HostKey ${home}/host-key`, "AuthorizedKeysFile /run/key.pub", "StrictModes no", "PidFile none"],
      ...[
        "PasswordAuthentication no",
        "KbdInteractiveAuthentication no",
        "SetEnv PATH=/run/bin:/usr/bin:/bin",
      ],
      ...versionSettingsOf(sshd),
      ...["Match User cut", "AllowStreamLocalForwarding no", "Match User eve", "AuthorizedKeysFile none"],
    ]);
    const start = `mount --bind "$1/passwd" /etc/passwd; mount --bind "$1/shadow" /etc/shadow
      mkdir /run/bin; ${installsMuster ? 'touch /run/bin/muster; mount --bind "$3" /run/bin/muster' : ""}
      mkdir /run/sshd; install -m 644 "$1/key.pub" /run; "$2" -f "$1/sshd_config" -E /run/sshd.log`;
    await Promise.all(
      machines.map(({ name }) =>
        fleet.lab("exec", name, "--", "sh", "-ec", start, "sh", home, sshd, binaryPath),
      ),
    );
    for (const { name, address } of machines.filter((one) => one.routerAddress !== undefined)) {
      const rule = `add rule ip router prerouting iifname eth0 tcp dport 2222 dnat to ${address}:22`;
      await fleet.lab("exec", name.replace("n", "r"), "--", "nft", rule);
    }
    return laptop;
  }

  run(...args: readonly string[]): Promise<Ran> {
    return run(this.#words(args), this.environment());
  }

  /** Runs `muster ...` and returns its stdout. Rejects on a non-zero exit code. */
  text(...args: readonly string[]): Promise<string> {
    return mustRun(this.#words(args), this.environment());
  }

  /** Like `run`, but runs Muster from source, as the npm package does. */
  runFromSource(...args: readonly string[]): Promise<Ran> {
    return run(
      this.#words(args, [process.execPath, join(import.meta.dir, "../../src/main.ts")]),
      this.environment(),
    );
  }

  start(...args: readonly string[]): Bun.Subprocess<"ignore", "pipe", "pipe"> {
    return Bun.spawn([...this.#words(args)], {
      env: { ...process.env, ...this.environment() },
      stdio: ["ignore", "pipe", "pipe"],
    });
  }

  #words(args: readonly string[], program = [binaryPath]): readonly string[] {
    return [
      "nsenter",
      `--net=/run/netns/muster-${this.#fleet.name}-sw`,
      ...this.wrapper,
      ...program,
      ...args,
    ];
  }

  /** Returns the variables that give a command the laptop's keys and contexts. */
  environment(): Record<string, string> {
    const { home } = this;
    return {
      ...{
        HOME: home,
        XDG_CONFIG_HOME: "",
        XDG_CACHE_HOME: "",
        XDG_STATE_HOME: "",
        XDG_RUNTIME_DIR: join(home, "run"),
      },
      ...{ MUSTER_SOCKET: "", MUSTER_DATA_DIR: "", MUSTER_HOST: "", MUSTER_CONTEXT: "" },
      // With an empty XDG_CACHE_HOME, Bun would write its cache to the working directory.
      BUN_RUNTIME_TRANSPILER_CACHE_PATH: "0",
      PATH: `${home}/bin:${process.env["PATH"]}`,
    };
  }
}
