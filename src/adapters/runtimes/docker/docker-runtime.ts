/** The Docker runtime. Docker owns a container's standard streams and root directory, unlike containerd. */
import { existsSync, readFileSync } from "node:fs";
import type { ExecSession } from "../../../model/container/exec.ts";
import { RuntimeError, type AttachOptions } from "../../../ports/container-runtime.ts";
import { DaemonContainers } from "../daemon/daemon-containers.ts";
import type { DaemonOptions, DaemonPorts } from "../daemon/daemon.ts";
import type { HostState } from "../monitored/container-kind.ts";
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
  /** The starts that attached sessions wait for, by container ID. */
  readonly #starts = new Map<string, PromiseWithResolvers<number | undefined>>();

  constructor(ports: DaemonPorts, options: DaemonOptions) {
    const client = new DockerClient(options);
    const openKind = (host: HostState): DaemonContainers =>
      new DaemonContainers(host, new DockerDaemon(host, client, ports.clock, options), ports, options);
    super({ ...ports, openKind }, options);
    this.#client = client;
    this.#ports = ports;
  }

  override async start(id: string): Promise<void> {
    await super.start(id);
    this.#starts.get(id)?.resolve(this.inspect(id).status?.pid);
  }

  override async remove(id: string): Promise<void> {
    await super.remove(id);
    this.#starts.delete(id);
  }

  override async attach(id: string, options: AttachOptions = {}): Promise<ExecSession> {
    const phase = this.inspect(id).status?.phase;
    // The base class reports the error.
    if (phase !== "created" && phase !== "running") return super.attach(id, options);
    if (phase === "created" && !this.#starts.has(id)) this.#starts.set(id, Promise.withResolvers());
    try {
      const path = apiPathOf(this.inspect(id));
      return await attachInDocker(this.#client, {
        ...options,
        path,
        config: (await this.#client.json(inspectSchema, "GET", `${path}/json`)).Config,
        started: phase === "created" ? this.#starts.get(id)?.promise : undefined,
        exitCode: () => exitCodeOf(() => this.inspect(id).status, this.#ports.clock),
      });
    } catch (error) {
      throw asRuntimeError(id, "attach to", error);
    }
  }

  override async copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>> {
    if (!this.#isUnmounted(id, path)) return super.copyOut(id, path);
    const archive = `${apiPathOf(this.inspect(id))}/archive?path=${encodeURIComponent(path)}`;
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
    const { status, paths } = this.inspect(id);
    const { merged, config, pid } = paths;
    if (status === undefined || status.pid !== undefined || !existsSync(pid)) return false;
    const place = copyLocation({
      paths,
      config: readFileSync(config, "utf8"),
      path,
      isWriting: false,
      isSandboxed: false,
    });
    return place.ok && place.root === merged;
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
