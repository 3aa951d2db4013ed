/** A containerd or Docker daemon for tests, in namespaces that have their own /run, network and PID 1. */
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../src/linux/run-program.ts";
import { notYet, waitFor } from "../wait-for.ts";

export type DaemonName = "containerd" | "docker";
export const daemonPrograms = ["containerd", "containerd-shim-runc-v2", "ctr", "dockerd", "docker"];

export interface DaemonPlace {
  /** Holds the daemons' configuration, logs and persistent state. */
  readonly directory: string;
  readonly sockets: Readonly<Record<DaemonName, string>>;
  /** The command line that enters the namespaces. Empty if this process is in them. */
  readonly enter: readonly string[];
}

export class TestDaemon {
  readonly #name: DaemonName;
  readonly #place: DaemonPlace;
  #child: Bun.Subprocess | undefined;

  constructor(name: DaemonName, place: DaemonPlace) {
    this.#name = name;
    this.#place = place;
  }

  /** A directory in the daemon's PATH. */
  get shimDirectory(): string {
    return this.#path("shims");
  }

  /** Starts the daemon unless it responds. Docker needs containerd. `settings` are added to daemon.json. */
  async start(settings: object = {}): Promise<void> {
    const responds = (): Promise<boolean> =>
      this.#run([...this.#client("1s"), "version"]).then(
        () => true,
        () => false,
      );
    const isRunning = this.#child?.exitCode === null && this.#child.signalCode === null;
    if (isRunning || (await responds())) return;
    const { directory, enter } = this.#place;
    mkdirSync(directory, { recursive: true });
    const command = this.#name === "docker" ? await this.#dockerCommand(settings) : this.#containerdCommand();
    const logPath = this.#path("log");
    const log = openSync(logPath, "a");
    const recordPid = ["sh", "-c", 'echo $$ >"$0"; exec "$@"', this.#path("pid")];
    const child = Bun.spawn([...enter, ...recordPid, ...command], {
      env: { ...process.env, PATH: `${process.env["PATH"]}:${this.shimDirectory}` },
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    child.unref();
    this.#child = child;
    await waitFor(`${this.#name} responds`, async () => {
      if (child.exitCode !== null) throw new Error(readFileSync(logPath, "utf8").slice(-2_000));
      await Bun.sleep(200);
      return (await responds()) || notYet(`see ${logPath}`);
    });
  }

  /** Signals the daemon that this object started. After KILL or TERM, waits for the exit. */
  async signal(signal: "KILL" | "TERM" | "STOP" | "CONT"): Promise<void> {
    await this.#run(["kill", `-${signal}`, readFileSync(this.#path("pid"), "utf8").trim()]);
    if (signal === "KILL" || signal === "TERM") await this.#child?.exited;
  }

  /** Runs `ctr -n muster` or `docker`, and returns its output. Rejects if the command fails. */
  cli(...args: readonly string[]): Promise<string> {
    return this.#run([...this.#client("10m"), ...args]);
  }

  /** `ctr` waits for the whole `connectTimeout` if the daemon is down. */
  #client(connectTimeout: string): readonly string[] {
    const { sockets } = this.#place;
    const ctr = ["ctr", "--address", sockets.containerd, "--connect-timeout", connectTimeout, "-n", "muster"];
    const docker = ["docker", "--config", this.#path("client"), "--host", `unix://${sockets.docker}`];
    return this.#name === "docker" ? docker : ctr;
  }

  /** Returns the names of all containers, including stopped ones. */
  async names(): Promise<readonly string[]> {
    const args =
      this.#name === "docker" ? ["ps", "--all", "--format={{.Names}}"] : ["containers", "list", "--quiet"];
    return (await this.cli(...args)).split("\n").filter((name) => name !== "");
  }

  #containerdCommand(): readonly string[] {
    // The plugin `opt` would create /opt/containerd, and the CRI plugin /etc/cni.
    const disabled = ["grpc.v1.cri", "internal.v1.opt"].map((name) => `io.containerd.${name}`);
    writeFileSync(this.#path("toml"), `version = 2\ndisabled_plugins = ${JSON.stringify(disabled)}\n`);
    return [
      "containerd",
      "--config",
      this.#path("toml"),
      "--root",
      this.#path("data"),
      "--address",
      this.#place.sockets.containerd,
    ];
  }

  async #dockerCommand(settings: object): Promise<readonly string[]> {
    const { sockets } = this.#place;
    const writesKey = (await this.#run(["dockerd", "--version"])).includes("version 20.");
    const config = {
      hosts: [`unix://${sockets.docker}`],
      containerd: sockets.containerd,
      "data-root": this.#path("data"),
      // The default is in /etc.
      ...(writesKey ? { "deprecated-key-path": this.#path("key") } : {}),
      "live-restore": true,
      // Muster must not depend on a readable default.
      "log-driver": "none",
      bridge: "none",
      iptables: false,
      ip6tables: false,
      ...settings,
    };
    writeFileSync(this.#path("json"), JSON.stringify(config));
    return ["dockerd", "--config-file", this.#path("json")];
  }

  #path(suffix: string): string {
    return join(this.#place.directory, `${this.#name}.${suffix}`);
  }

  async #run(command: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await runProgram([...this.#place.enter, ...command]);
    if (exitCode !== 0) throw new Error(`${command.join(" ")}: ${stderr}`);
    return stdout;
  }
}
