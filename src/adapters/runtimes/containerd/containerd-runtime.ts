/** The containerd runtime. containerd runs Muster's own bundle, without its images, snapshotters or CNI. */
import { readFileSync } from "node:fs";
import { errorMessage } from "../../../model/error-message.ts";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import { RuntimeError, type AttachOptions, type ContainerSpec } from "../../../ports/container-runtime.ts";
import { DaemonContainers } from "../daemon/daemon-containers.ts";
import {
  idLabel,
  labelsOf,
  nameInDaemon,
  ownerLabel,
  ownerOf,
  type Daemon,
  type DaemonOptions,
  type DaemonPorts,
} from "../daemon/daemon.ts";
import { readMeta } from "../monitored/bundle/layout.ts";
import type { MonitoredContainer, NewContainer } from "../monitored/container-kind.ts";
import { MonitoredContainers } from "../monitored/monitored-containers.ts";
import { SIGKILL } from "../../../linux/processes.ts";
import type { RuntimeFeatures } from "../oci/make-bundle.ts";
import { ContainerdClient, ignoreNotFound, ociMessage, streamFields } from "./client.ts";
import { execInTask } from "./task-exec.ts";

const runcShim = "io.containerd.runc.v2";
const createdStatus = 1;

export class ContainerdRuntime extends MonitoredContainers {
  readonly #daemon: Containerd;

  constructor(ports: DaemonPorts, options: DaemonOptions) {
    const daemon = new Containerd(options);
    super({ ...ports, openKind: (host) => new DaemonContainers(host, daemon, ports, options) }, options);
    this.#daemon = daemon;
  }

  /** The streams pass through conmon, but the terminal belongs to the shim. */
  override async attach(id: string, options: AttachOptions = {}): Promise<ExecSession> {
    const session = await super.attach(id, options);
    if (options.terminal !== undefined)
      await this.#daemon.resize(id, options.terminal.columns, options.terminal.rows);
    return { ...session, resize: (columns, rows) => void this.#daemon.resize(id, columns, rows) };
  }
}

class Containerd implements Daemon {
  readonly name = "containerd";
  readonly createsProcess = true;
  readonly #options: DaemonOptions;
  readonly #client: ContainerdClient;

  constructor(options: DaemonOptions) {
    this.#options = options;
    this.#client = new ContainerdClient(options);
  }

  features(spec: ContainerSpec): RuntimeFeatures {
    const name = shimOf(spec);
    const isRunc = name === runcShim;
    return {
      name,
      sharesKernel: isRunc,
      canShareMounts: isRunc,
      knowsRecursiveReadOnly: isRunc,
      unknownCapabilities: [],
    };
  }

  hasVisibleProcess({ paths }: MonitoredContainer): boolean {
    return readMeta(paths)?.runtime === runcShim;
  }

  async create({ id, paths, spec }: NewContainer): Promise<number> {
    const { containers, tasks } = this.#client;
    const { container } = this.#target(id);
    const shim = shimOf(spec);
    const config = readFileSync(paths.config, "utf8");
    try {
      const labels = labelsOf(this.#options, id);
      await containers.create({
        record: { name: container, labels, shim: { name: shim }, config: ociMessage("Spec", config) },
      });
      const { pid } = await tasks.create({
        container,
        // Other shims may ignore the config's root path, and expect the root as a mount.
        root: shim === runcShim ? [] : [{ type: "bind", source: paths.merged, options: ["rbind"] }],
        ...streamFields(paths.directory, { hasInput: spec.stdin === true, terminal: spec.terminal === true }),
      });
      // The shim keeps a write end of the input open. Without that end, the program sees the relay's EOF.
      if (spec.hasOneCaller === true && spec.terminal !== true)
        tasks.closeIO({ container, stdin: true }).catch(() => undefined);
      return pid;
    } catch (error) {
      const program = /binary not installed "([^"]+)"/.exec(errorMessage(error))?.[1];
      if (program === undefined) throw this.#client.failure(id, "create", error);
      const detail = `containerd does not have the shim ${shim}: install ${program} in containerd's PATH`;
      throw new RuntimeError(detail, { code: "unavailable", detail });
    }
  }

  async start({ id }: MonitoredContainer): Promise<undefined> {
    const { tasks } = this.#client;
    try {
      const { process } = await tasks.get(this.#target(id));
      if (process === undefined || process.status <= createdStatus) await tasks.start(this.#target(id));
      return undefined;
    } catch (error) {
      throw this.#client.failure(id, "start", error);
    }
  }

  async signal({ id }: MonitoredContainer, signal: number): Promise<void> {
    try {
      await this.#client.tasks.kill({ ...this.#target(id), signal }).catch(ignoreNotFound);
    } catch (error) {
      throw this.#client.failure(id, "signal", error);
    }
  }

  async wait({ id }: MonitoredContainer, signal: AbortSignal): Promise<number | undefined> {
    return (await this.#client.tasks.wait(this.#target(id), { signal, timeoutMs: 0 }).catch(ignoreNotFound))
      ?.code;
  }

  exec(container: MonitoredContainer, request: ExecRequest): Promise<ExecSession> {
    const task = {
      ...container,
      name: nameInDaemon(this.#options, container.id),
      isVisible: this.hasVisibleProcess(container),
    };
    return execInTask(this.#client, task, request);
  }

  /** Ignores failures, because the program may have exited. */
  async resize(id: string, columns: number, rows: number): Promise<void> {
    await this.#client.tasks.resizePty({ ...this.#target(id), columns, rows }).catch(() => undefined);
  }

  async remove(id: string): Promise<void> {
    const { containers, tasks } = this.#client;
    const target = this.#target(id);
    const limit = { signal: AbortSignal.timeout(this.#options.graceMs) };
    try {
      await tasks.delete(target, limit).catch(ignoreNotFound);
    } catch {
      // containerd deletes only a task that has exited.
      await tasks.kill({ ...target, signal: SIGKILL }, limit).catch(ignoreNotFound);
      await tasks.wait(target, limit).catch(ignoreNotFound);
      await tasks.delete(target, limit).catch(ignoreNotFound);
    }
    await containers.delete({ name: target.container }, limit).catch(ignoreNotFound);
  }

  async ids(): Promise<readonly string[]> {
    const filters = [`labels."${ownerLabel}"==${ownerOf(this.#options)}`];
    const { records } = await this.#client.containers.list({ filters });
    return records.flatMap(({ labels }) => labels[idLabel] ?? []);
  }

  close(): void {
    this.#client.close();
  }

  #target(id: string): { container: string } {
    return { container: nameInDaemon(this.#options, id) };
  }
}

function shimOf({ runtime = "containerd" }: ContainerSpec): string {
  return runtime === "containerd" ? runcShim : runtime;
}
