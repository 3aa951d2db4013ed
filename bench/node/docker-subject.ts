/** A private Docker daemon to measure, with its own sockets and directories. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { processesNaming, run, until, volumeOf } from "./measure.ts";

export class DockerSubject {
  readonly name = "docker";
  readonly #directory: string;
  readonly #socketPath: string;
  #child: Bun.Subprocess | undefined;

  constructor(directory: string) {
    this.#directory = directory;
    this.#socketPath = join(directory, "docker.sock");
  }

  /**
   * Starts dockerd, and returns the milliseconds from exec until its API responds. dockerd starts its own
   * containerd, and creates its bridge in the current network namespace.
   */
  async start(): Promise<number> {
    mkdirSync(this.#directory, { recursive: true });
    // An empty config file keeps the host's Docker settings out of the measurement.
    const config = join(this.#directory, "daemon.json");
    writeFileSync(config, "{}");
    const startedAt = performance.now();
    this.#child = Bun.spawn(
      [
        ...["dockerd", "-H", `unix://${this.#socketPath}`, "--data-root", join(this.#directory, "data")],
        ...["--exec-root", join(this.#directory, "exec"), "--pidfile", join(this.#directory, "pid")],
        ...["--storage-driver", "overlay2", "--oom-score-adjust", "0", "--config-file", config],
      ],
      { stdio: ["ignore", "ignore", Bun.file(`${this.#directory}.log`)] },
    );
    const child = this.#child;
    await until("dockerd answers", 60_000, async () => {
      if (child.exitCode !== null) throw new Error(await Bun.file(`${this.#directory}.log`).text());
      return fetch("http://docker/_ping", { unix: this.#socketPath, keepalive: false }).then(
        ({ ok }) => ok,
        () => false,
      );
    });
    return performance.now() - startedAt;
  }

  async close(): Promise<void> {
    if (this.#child === undefined) return;
    if (this.#child.exitCode === null) {
      const ids = (await this.cli("ps", "-aq")).split("\n").filter((id) => id !== "");
      if (ids.length > 0) await this.cli("rm", "-f", ...ids);
    }
    this.#child.kill("SIGTERM");
    await this.#child.exited;
  }

  async cli(...args: readonly string[]): Promise<string> {
    return run(["docker", "-H", `unix://${this.#socketPath}`, ...args]);
  }

  async runOne(image: string, name: string, command: readonly string[], volume?: string): Promise<void> {
    await this.cli("run", "-d", "--name", name, ...volumeOf(volume), image, ...command);
  }

  async removeOne(name: string): Promise<void> {
    await this.cli("rm", "-f", name);
  }

  /** Returns the process IDs of dockerd and its containerd. */
  daemons(): readonly number[] {
    const monitors = new Set(this.monitors());
    return processesNaming(this.#directory).filter((pid) => !monitors.has(pid));
  }

  /** Returns the process IDs of the shims, one for each container. */
  monitors(): readonly number[] {
    const address = join(this.#directory, "exec", "containerd", "containerd.sock");
    return processesNaming(address).filter((pid) => processesNaming("containerd-shim").includes(pid));
  }
}
