/**
 * The combination of a node's container runtimes. `create` goes to the adapter for the runtime that the spec
 * names, and later calls go to the adapter that has the container. An optional adapter is loaded on first use,
 * so that it costs other nodes no memory.
 */
import type { ExecRequest, ExecSession } from "../../model/container/exec.ts";
import type { LogLine } from "../../model/container/log-line.ts";
import type { LimitCounts } from "../../model/problems/limit-hits.ts";
import {
  formatRuntime,
  hasOperation,
  runtimeKindOf,
  runtimeKinds,
  runtimes,
  type AdapterName,
  type Operation,
  type RuntimeKind,
} from "../../model/runtimes/runtime-table.ts";
import {
  RuntimeError,
  type ContainerRuntime,
  type ContainerSpec,
  type ContainerStatus,
  type ContainerUsage,
  type ListeningSocket,
  type LogReadOptions,
  type TimedFreeze,
  type AttachOptions,
} from "../../ports/container-runtime.ts";
import type { FileSpec } from "../../model/deployment/spec.ts";
import { unsupportedIn } from "./unsupported-spec.ts";
import { badSpec } from "./monitored/runtime-failure.ts";

export interface OptionalAdapter {
  readonly name: AdapterName;
  /** True if an earlier agent used the adapter, which may therefore have containers. */
  readonly wasUsed: boolean;
  load(): Promise<ContainerRuntime>;
}

export interface RuntimeRouterPorts {
  readonly oci: ContainerRuntime;
  readonly process: ContainerRuntime;
  readonly optional?: readonly OptionalAdapter[];
}

type Listener = (status: ContainerStatus) => void;

/** The label that names a container's row of the table, if the row lacks an operation. */
const kindLabel = "runtime";

const operationNames: Readonly<Record<Operation, string>> = {
  exec: "running commands",
  attach: "attaching",
  copy: "copying files",
  rewrite: "reloading files",
};

interface Route {
  readonly runtime: ContainerRuntime;
  readonly kind: RuntimeKind | undefined;
}

export class RuntimeRouter implements ContainerRuntime {
  readonly #ports: RuntimeRouterPorts;
  readonly #loaded: ContainerRuntime[];
  readonly #loads = new Map<AdapterName, Promise<ContainerRuntime>>();
  /** The functions that unsubscribe each listener from the loaded adapters. */
  readonly #listeners = new Map<Listener, (() => void)[]>();
  readonly #routes = new Map<string, Route>();

  constructor(ports: RuntimeRouterPorts) {
    this.#ports = ports;
    this.#loaded = [ports.oci, ports.process];
  }

  async create(spec: ContainerSpec, signal?: AbortSignal): Promise<void> {
    const kind = runtimeKindOf(spec);
    const unsupported = unsupportedIn(spec, kind);
    if (unsupported !== undefined) throw badSpec(spec.id, unsupported);
    const { adapter, lacks } = runtimes[kind];
    const runtime = await this.#adapter(adapter);
    this.#routes.set(spec.id, { runtime, kind });
    await runtime.create(
      lacks.length === 0 ? spec : { ...spec, labels: { ...spec.labels, [kindLabel]: kind } },
      signal,
    );
    if (spec.replaces !== undefined) this.#routes.delete(spec.replaces);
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

  async freezeFor(id: string, limitMs: number, signal: AbortSignal): Promise<TimedFreeze> {
    return (await this.#runtimeOf(id)).freezeFor(id, limitMs, signal);
  }

  async thaw(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).thaw(id);
  }

  async reclaim(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).reclaim(id);
  }

  async rewrite(id: string, index: number, file: FileSpec): Promise<void> {
    await (await this.#runtimeOf(id, "rewrite")).rewrite(id, index, file);
  }

  async remove(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).remove(id);
    this.#routes.delete(id);
  }

  async list(): Promise<readonly ContainerStatus[]> {
    const all = await this.#used();
    const lists = await Promise.all(all.map((runtime) => runtime.list()));
    for (const [at, runtime] of all.entries())
      for (const { id, labels } of lists[at] ?? [])
        this.#routes.set(id, { runtime, kind: runtimeKinds.find((kind) => kind === labels[kindLabel]) });
    return lists.flat();
  }

  watch(listener: Listener): () => void {
    const stops = this.#loaded.map((runtime) => runtime.watch(listener));
    this.#listeners.set(listener, stops);
    return () => {
      this.#listeners.delete(listener);
      for (const stop of stops) stop();
    };
  }

  async *logs(id: string, options: LogReadOptions): AsyncIterable<LogLine> {
    yield* (await this.#runtimeOf(id)).logs(id, options);
  }

  async exec(id: string, request: ExecRequest): Promise<ExecSession> {
    return (await this.#runtimeOf(id, "exec")).exec(id, request);
  }

  async attach(id: string, options?: AttachOptions): Promise<ExecSession> {
    return (await this.#runtimeOf(id, "attach")).attach(id, options);
  }

  async copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>> {
    return (await this.#runtimeOf(id, "copy")).copyOut(id, path);
  }

  async copyIn(id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> {
    await (await this.#runtimeOf(id, "copy")).copyIn(id, path, archive);
  }

  async usage(ids?: readonly string[]): Promise<readonly ContainerUsage[]> {
    return (await Promise.all((await this.#used()).map((runtime) => runtime.usage(ids)))).flat();
  }

  async cpuMicros(id: string): Promise<number> {
    return (await this.#runtimeOf(id)).cpuMicros(id);
  }

  async limitCounts(id: string): Promise<LimitCounts> {
    return (await this.#runtimeOf(id)).limitCounts(id);
  }

  async imageVolumeDirectory(id: string, path: string): Promise<string | undefined> {
    const runtime = await this.#runtimeOf(id);
    // A process has no image, and therefore no volumes that an image declares.
    return runtime === this.#ports.process ? undefined : runtime.imageVolumeDirectory(id, path);
  }

  async releaseVolumes(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).releaseVolumes?.(id);
  }

  async listeners(id: string, timeoutMs?: number): Promise<readonly ListeningSocket[]> {
    return (await this.#runtimeOf(id)).listeners?.(id, timeoutMs) ?? [];
  }

  async snapshot(id: string): Promise<void> {
    await (await this.#runtimeOf(id)).snapshot?.(id);
  }

  async prune(): Promise<void> {
    await Promise.all((await this.#used()).map(async (runtime) => runtime.prune?.()));
  }

  async close(): Promise<void> {
    await Promise.all(this.#loaded.map((runtime) => runtime.close()));
  }

  /** Returns every adapter that may have containers. */
  async #used(): Promise<readonly ContainerRuntime[]> {
    for (const { name, wasUsed } of this.#ports.optional ?? []) if (wasUsed) await this.#adapter(name);
    return [...this.#loaded];
  }

  async #adapter(name: AdapterName): Promise<ContainerRuntime> {
    if (name === "oci" || name === "process") return this.#ports[name];
    const load = this.#loads.get(name) ?? this.#load(name);
    this.#loads.set(name, load);
    try {
      return await load;
    } catch (error) {
      this.#loads.delete(name);
      throw error;
    }
  }

  async #load(name: AdapterName): Promise<ContainerRuntime> {
    const runtime = await this.#ports.optional?.find((adapter) => adapter.name === name)?.load();
    if (runtime === undefined) {
      const detail = `this node does not have the runtime ${name}`;
      throw new RuntimeError(detail, { code: "unavailable", detail });
    }
    for (const [listener, stops] of this.#listeners) stops.push(runtime.watch(listener));
    this.#loaded.push(runtime);
    return runtime;
  }

  /**
   * Returns the runtime that has the container. An unknown ID goes to the OCI runtime, which reports the
   * error. Rejects if the runtime lacks `operation`.
   */
  async #runtimeOf(id: string, operation?: Operation): Promise<ContainerRuntime> {
    if (!this.#routes.has(id)) await this.list();
    const { runtime = this.#ports.oci, kind } = this.#routes.get(id) ?? {};
    if (operation === undefined || kind === undefined || hasOperation(kind, operation)) return runtime;
    const detail = `${formatRuntime(kind)} does not support ${operationNames[operation]}`;
    throw new RuntimeError(`container ${id}: ${detail}`, { code: "unsupported", id, detail });
  }
}
