/** An agent to measure, which runs directly on the host. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { MusterClient } from "../../src/client/muster-client.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { DeploymentView, StatusView } from "../../src/model/views.ts";
import { processesNaming, run, until, volumeOf } from "./measure.ts";

export class MusterSubject {
  readonly name = "muster";
  readonly directory: string;
  readonly #binary: string;
  #child: Bun.Subprocess | undefined;

  readonly #flags: readonly string[];

  /** `flags` are extra flags for `muster up`, and override the defaults. */
  constructor(binary: string, directory: string, flags: readonly string[] = []) {
    this.#binary = binary;
    this.directory = directory;
    this.#flags = flags;
  }

  /** Starts the agent, and returns the milliseconds from exec until its API responds. */
  async start(): Promise<number> {
    const startedAt = performance.now();
    this.#child = Bun.spawn(
      [
        ...[this.#binary, "up", "--data-dir", this.directory, "--name", "bench", "--cpu", "64"],
        ...["--memory", "64Gi", "--listen", "127.0.0.1:7440", "--cgroup-parent", "/muster-bench-node"],
        ...this.#flags,
      ],
      { stdio: ["ignore", "ignore", Bun.file(`${this.directory}.log`)] },
    );
    const child = this.#child;
    await until("the API answers", 30_000, async () => {
      if (child.exitCode !== null) throw new Error(await Bun.file(`${this.directory}.log`).text());
      return (await this.status()) !== undefined;
    });
    return performance.now() - startedAt;
  }

  /** Kills the agent with SIGKILL. Its containers keep running. */
  async killAgent(): Promise<void> {
    this.#child?.kill("SIGKILL");
    await this.#child?.exited;
  }

  async close(): Promise<void> {
    if (this.#child?.exitCode === null) await this.cli("down").catch(() => this.killAgent());
    await this.#child?.exited;
  }

  async cli(...args: readonly string[]): Promise<string> {
    return run([this.#binary, ...args], { MUSTER_SOCKET: join(this.directory, "muster.sock") });
  }

  async runOne(image: string, name: string, command: readonly string[], volume?: string): Promise<void> {
    await this.cli("run", image, "--name", name, ...volumeOf(volume), "--", ...command);
  }

  /** Like `runOne`, but calls the API directly, so that the CLI's startup time is excluded. */
  async requestOne(
    image: string,
    name: string,
    command: readonly string[],
    shared: { readonly source: string; readonly target: string },
  ): Promise<void> {
    const mounts = [{ kind: "bind", readOnly: false, ...shared }] as const;
    const template = singleContainer({ image, command, mounts });
    const client = new MusterClient(join(this.directory, "muster.sock"));
    await client.declare({ namespace: "default", name, replicas: 1, template }, { createOnly: true });
  }

  async removeOne(name: string): Promise<void> {
    await this.cli("delete", name, "--yes", "--wait");
  }

  async view(name: string): Promise<DeploymentView> {
    const view: DeploymentView = JSON.parse(await this.cli("inspect", name, "--json"));
    return view;
  }

  async status(): Promise<StatusView | undefined> {
    try {
      const response = await fetch("http://muster/v1/status", {
        unix: join(this.directory, "muster.sock"),
        keepalive: false,
      });
      const status: StatusView = JSON.parse(await response.text());
      return status;
    } catch {
      return undefined;
    }
  }

  /** Returns the agent's process ID. */
  daemons(): readonly number[] {
    return this.#child === undefined ? [] : [this.#child.pid];
  }

  /** Returns the process IDs of conmon, one for each container. */
  monitors(): readonly number[] {
    const agent = new Set(this.daemons());
    return processesNaming(this.directory).filter((pid) => !agent.has(pid));
  }

  /** Returns the bundle of any running container, for the comparison with bare runc. */
  bundle(): { readonly config: unknown; readonly directory: string } {
    const containers = join(this.directory, "containers", "containers");
    const id = readdirSync(containers)[0];
    if (id === undefined) throw new Error(`no container under ${containers}`);
    const directory = join(containers, id);
    const config: unknown = JSON.parse(readFileSync(join(directory, "config.json"), "utf8"));
    return { config, directory };
  }
}
