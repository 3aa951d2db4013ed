/** The Docker runtime. Docker owns a container's standard streams and root directory, unlike containerd. */
import { existsSync, readFileSync } from "node:fs";
import type { ExecSession } from "../../../model/container/exec.ts";
import { RuntimeError, type AttachOptions, type ContainerStatus } from "../../../ports/container-runtime.ts";
import { DaemonContainers } from "../daemon/daemon-containers.ts";
import type { DaemonOptions, DaemonPorts } from "../daemon/daemon.ts";
import {
  bundlePaths,
  isContainerId,
  runtimeDirectories,
  type BundlePaths,
} from "../monitored/bundle/layout.ts";
import { readCgroupTree } from "../monitored/cgroups/cgroups.ts";
import type { HostState } from "../monitored/container-kind.ts";
import { containerStatus } from "../monitored/container-status.ts";
import { MonitoredContainers } from "../monitored/monitored-containers.ts";
import { asRuntimeError } from "../monitored/runtime-failure.ts";
import { exitCodeOf } from "../monitored/sessions/attach.ts";
import { copyLocation } from "../oci/copy-location.ts";
import { DockerClient, DockerError } from "./client.ts";
import { apiPathOf, DockerDaemon, inspectSchema } from "./docker-daemon.ts";
import { attachInDocker } from "./sessions.ts";

const copyTimeoutMs = 3_600_000;

export class DockerRuntime extends MonitoredContainers {
  readonly #client: DockerClient;
  readonly #ports: DaemonPorts;
  readonly #options: DaemonOptions;
  readonly #tree = readCgroupTree();
  /** The starts that attached sessions wait for, by container ID. */
  readonly #starts = new Map<string, PromiseWithResolvers<number | undefined>>();

  constructor(ports: DaemonPorts, options: DaemonOptions) {
    const client = new DockerClient(options);
    const openKind = (host: HostState): DaemonContainers =>
      new DaemonContainers(host, new DockerDaemon(host, client, ports.clock, options), ports, options);
    super({ ...ports, openKind }, options);
    this.#client = client;
    this.#ports = ports;
    this.#options = options;
  }

  override async start(id: string): Promise<void> {
    await super.start(id);
    this.#starts.get(id)?.resolve(this.#status(id)?.pid);
  }

  override async remove(id: string): Promise<void> {
    await super.remove(id);
    this.#starts.delete(id);
  }

  override async attach(id: string, options: AttachOptions = {}): Promise<ExecSession> {
    const phase = this.#status(id)?.phase;
    // The base class reports the error.
    if (phase !== "created" && phase !== "running") return super.attach(id, options);
    if (phase === "created" && !this.#starts.has(id)) this.#starts.set(id, Promise.withResolvers());
    try {
      const path = apiPathOf({ paths: this.#paths(id) });
      return await attachInDocker(this.#client, {
        ...options,
        path,
        config: (await this.#client.json(inspectSchema, "GET", `${path}/json`)).Config,
        started: phase === "created" ? this.#starts.get(id)?.promise : undefined,
        exitCode: () => exitCodeOf(() => this.#status(id), this.#ports.clock),
      });
    } catch (error) {
      throw asRuntimeError(id, "attach to", error);
    }
  }

  override async copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>> {
    if (!this.#isUnmounted(id, path)) return super.copyOut(id, path);
    const archive = `${apiPathOf({ paths: this.#paths(id) })}/archive?path=${encodeURIComponent(path)}`;
    try {
      return await this.#client.stream("GET", archive, { signal: AbortSignal.timeout(copyTimeoutMs) });
    } catch (error) {
      throw error instanceof DockerError ? badPath(id, path, error.message) : error;
    }
  }

  override async copyIn(id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> {
    if (this.#isUnmounted(id, path))
      throw badPath(id, path, "under Docker, only the volumes of a stopped container are writable");
    await super.copyIn(id, path, archive);
  }

  /** Returns whether `path` is in the root file system of a stopped container, which only Docker can mount. */
  #isUnmounted(id: string, path: string): boolean {
    const status = this.#status(id);
    const { merged, config, pid } = this.#paths(id);
    if (status === undefined || status.pid !== undefined || !existsSync(pid)) return false;
    const place = copyLocation({
      merged,
      config: readFileSync(config, "utf8"),
      path,
      isWriting: false,
      isSandboxed: false,
    });
    return place.ok && place.root === merged;
  }

  #status(id: string): ContainerStatus | undefined {
    if (!isContainerId(id)) return undefined;
    return containerStatus(id, this.#paths(id), this.#tree, `${this.#options.cgroupParent}/${id}`);
  }

  #paths(id: string): BundlePaths {
    return bundlePaths(runtimeDirectories(this.#options.root), id);
  }
}

function badPath(id: string, path: string, detail: string): RuntimeError {
  return new RuntimeError(`cannot copy ${path} in container ${id}: ${detail}`, {
    code: "bad-path",
    id,
    path,
    detail,
  });
}
