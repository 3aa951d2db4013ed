/**
 * Combines a node's two container runtimes, OCI and process. `create` goes to the runtime named in the spec,
 * and later calls go to the runtime that has the container. Containers from an earlier agent are found by
 * listing both runtimes.
 */
import type { ExecRequest, ExecSession } from "../../model/container/exec.ts";
import type { LogLine } from "../../model/container/log-line.ts";
import type { LimitCounts } from "../../model/problems/limit-hits.ts";
import type {
  ContainerRuntime,
  ContainerSpec,
  ContainerStatus,
  ContainerUsage,
  LogReadOptions,
  AttachOptions,
} from "../../ports/container-runtime.ts";
import type { FileSpec } from "../../model/deployment/spec.ts";

/** Any other runtime name refers to an OCI runtime: runc, crun, runsc or a path. */
export const processRuntimeName = "process";

export interface RuntimeRouterPorts {
  readonly oci: ContainerRuntime;
  readonly process: ContainerRuntime;
}

export class RuntimeRouter implements ContainerRuntime {
  readonly #oci: ContainerRuntime;
  readonly #process: ContainerRuntime;
  readonly #runtimeById = new Map<string, ContainerRuntime>();

  constructor(ports: RuntimeRouterPorts) {
    this.#oci = ports.oci;
    this.#process = ports.process;
  }

  async create(spec: ContainerSpec): Promise<void> {
    const runtime = spec.runtime === processRuntimeName ? this.#process : this.#oci;
    this.#runtimeById.set(spec.id, runtime);
    await runtime.create(spec);
    if (spec.replaces !== undefined) this.#runtimeById.delete(spec.replaces);
  }

  async start(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).start(id);
  }

  async signal(id: string, signal: number): Promise<void> {
    await (await this.#runtimeOf(id)).signal(id, signal);
  }

  async freeze(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).freeze(id);
  }

  async thaw(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).thaw(id);
  }

  async reclaim(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).reclaim(id);
  }

  async rewrite(id: string, index: number, file: FileSpec): Promise<void> {
    await (await this.#runtimeOf(id)).rewrite(id, index, file);
  }

  async remove(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).remove(id);
    this.#runtimeById.delete(id);
  }

  async list(): Promise<readonly ContainerStatus[]> {
    const both = [this.#oci, this.#process];
    const lists = await Promise.all(both.map((runtime) => runtime.list()));
    for (const [at, runtime] of both.entries())
      for (const { id } of lists[at] ?? []) this.#runtimeById.set(id, runtime);
    return lists.flat();
  }

  watch(listener: (status: ContainerStatus) => void): () => void {
    const stops = [this.#oci.watch(listener), this.#process.watch(listener)];
    return () => {
      for (const stop of stops) stop();
    };
  }

  async *logs(id: string, options: LogReadOptions): AsyncIterable<LogLine> {
    yield* (await this.#runtimeOf(id)).logs(id, options);
  }

  async exec(id: string, request: ExecRequest): Promise<ExecSession> {
    return (await this.#runtimeOf(id)).exec(id, request);
  }

  async attach(id: string, options?: AttachOptions): Promise<ExecSession> {
    return (await this.#runtimeOf(id)).attach(id, options);
  }

  async copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>> {
    return (await this.#runtimeOf(id)).copyOut(id, path);
  }

  async copyIn(id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> {
    await (await this.#runtimeOf(id)).copyIn(id, path, archive);
  }

  async usage(): Promise<readonly ContainerUsage[]> {
    return (await Promise.all([this.#oci.usage(), this.#process.usage()])).flat();
  }

  async cpuMicros(id: string): Promise<number> {
    return (await this.#runtimeOf(id)).cpuMicros(id);
  }

  async limitCounts(id: string): Promise<LimitCounts> {
    return (await this.#runtimeOf(id)).limitCounts(id);
  }

  async writtenVolumes(id: string): Promise<readonly string[]> {
    // Only OCI containers have an image, and therefore volumes that an image declares.
    return this.#oci.writtenVolumes(id);
  }

  async close(): Promise<void> {
    await Promise.all([this.#oci.close(), this.#process.close()]);
  }

  /**
   * Returns the runtime that has the container. An unknown ID goes to the OCI runtime, which reports the
   * error.
   */
  async #runtimeOf(id: string): Promise<ContainerRuntime> {
    if (!this.#runtimeById.has(id)) await this.list();
    return this.#runtimeById.get(id) ?? this.#oci;
  }
}
