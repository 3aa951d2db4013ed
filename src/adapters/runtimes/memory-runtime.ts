/** A container runtime over a `MemoryMachine`: for the simulator and for tests. */
import type { ExecRequest, ExecSession } from "../../model/container/exec.ts";
import type { LogLine } from "../../model/container/log-line.ts";
import type { LimitCounts } from "../../model/problems/limit-hits.ts";
import {
  RuntimeError,
  type ContainerRuntime,
  type ContainerSpec,
  type ContainerStatus,
  type ContainerUsage,
  type LogReadOptions,
  type TimedFreeze,
} from "../../ports/container-runtime.ts";
import { endedSession } from "./failed-exec-session.ts";
import { MemoryExecSession } from "./memory-exec-session.ts";
import { MemoryAttachment } from "./memory-attachment.ts";
import type { MemoryContainer, MemoryMachine } from "./memory-machine.ts";
import type { FileSpec } from "../../model/deployment/spec.ts";

export class MemoryRuntime implements ContainerRuntime {
  readonly #machine: MemoryMachine;
  readonly #stops = new Set<() => void>();

  constructor(ports: { readonly machine: MemoryMachine }) {
    this.#machine = ports.machine;
  }

  async create(spec: ContainerSpec): Promise<void> {
    if (this.#machine.get(spec.id) === undefined) this.#machine.create(spec);
    if (spec.replaces !== undefined) this.#machine.remove(spec.replaces);
  }

  async start(id: string): Promise<void> {
    const container = this.#get(id);
    if (!container.program.exists) throw badCommand(id, container.spec.args);
    if (container.status.phase === "created") this.#machine.start(container);
  }

  async signal(id: string, signal: number): Promise<void> {
    this.#machine.signal(this.#get(id), signal);
  }

  async freeze(id: string): Promise<void> {
    const container = this.#get(id);
    container.isFrozen = container.status.phase === "running";
  }

  async freezeFor(id: string, limitMs: number): Promise<TimedFreeze> {
    const container = this.#machine.get(id);
    if (container?.status.phase !== "running") return { end: async () => true };
    if (container.isFrozen) return { end: async () => container.isFrozen };
    const { clock } = this.#machine;
    container.isFrozen = true;
    const cancel = clock.at(clock.now() + limitMs, () => this.#machine.thaw(id));
    return {
      end: async () => {
        const { isFrozen } = container;
        cancel();
        this.#machine.thaw(id);
        return isFrozen;
      },
    };
  }

  async thaw(id: string): Promise<void> {
    this.#machine.thaw(id);
  }

  async reclaim(id: string): Promise<void> {
    const container = this.#machine.get(id);
    if (container?.isFrozen === true) container.isReclaimed = true;
  }

  async rewrite(id: string, index: number, file: FileSpec): Promise<void> {
    const container = this.#get(id);
    container.spec = { ...container.spec, files: (container.spec.files ?? []).with(index, file) };
  }

  async remove(id: string): Promise<void> {
    this.#machine.remove(id);
  }

  async list(): Promise<readonly ContainerStatus[]> {
    return this.#machine.all().map((container) => container.status);
  }

  watch(listener: (status: ContainerStatus) => void): () => void {
    const stop = this.#machine.watch(listener);
    this.#stops.add(stop);
    return () => {
      stop();
      this.#stops.delete(stop);
    };
  }

  async *logs(id: string, options: LogReadOptions): AsyncIterable<LogLine> {
    const container = this.#get(id);
    const { lines } = container;
    const { sinceMs = 0, tail = lines.length } = options;
    const older = lines.findIndex(({ atMs }) => atMs >= sinceMs);
    let next = Math.max(older === -1 ? lines.length : older, lines.length - tail);
    if (!options.follow) {
      yield* lines.slice(next);
      return;
    }
    for (;;) {
      for (let line = lines[next]; line !== undefined; line = lines[next]) {
        next++;
        yield line;
      }
      if (this.#machine.get(id) !== container || options.signal.aborted) return;
      await nextChange(container, options.signal);
    }
  }

  async exec(id: string, request: ExecRequest): Promise<ExecSession> {
    const { status, isFrozen } = this.#get(id);
    if (status.phase !== "running" || isFrozen) throw notRunning(id);
    const program = this.#machine.programOf(request.args);
    if (!program.exists)
      return endedSession(`${request.args[0] ?? ""}: not found`, request.terminal !== undefined, true);
    return new MemoryExecSession({ clock: this.#machine.clock }, program);
  }

  async attach(id: string): Promise<ExecSession> {
    const container = this.#get(id);
    if (container.status.phase !== "running" && container.status.phase !== "created") throw notRunning(id);
    return new MemoryAttachment(this.#machine, container);
  }

  async copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>> {
    const archive = this.#get(id).archives.get(path);
    if (archive !== undefined) return once(archive);
    const detail = `there is no ${path}`;
    throw new RuntimeError(`cannot copy ${path} in container ${id}: ${detail}`, {
      code: "bad-path",
      id,
      path,
      detail,
    });
  }

  async copyIn(id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> {
    const { archives } = this.#get(id);
    const pieces: Uint8Array[] = [];
    for await (const piece of archive) pieces.push(piece.slice());
    archives.set(path, new Uint8Array(await new Blob(pieces).arrayBuffer()));
  }

  async usage(ids?: readonly string[]): Promise<readonly ContainerUsage[]> {
    const running = this.#machine
      .all()
      .filter(({ status }) => status.phase === "running" && (ids?.includes(status.id) ?? true));
    return running.map(({ status: { id, labels }, spec, cpuMicros, cpuDelays }) => ({
      ...noUsage,
      ...cpuDelays?.(),
      cpuMicros,
      id,
      labels,
      atMs: this.#machine.clock.now(),
      memoryLimitBytes: spec.memoryBytes,
      pids: 1,
    }));
  }

  async cpuMicros(id: string): Promise<number> {
    return this.#machine.get(id)?.cpuMicros ?? 0;
  }

  async limitCounts(id: string): Promise<LimitCounts> {
    return this.#machine.get(id)?.limitCounts ?? { oomKills: 0, refusedForks: 0 };
  }

  async imageVolumeDirectory(id: string, path: string): Promise<string | undefined> {
    return this.#machine.get(id)?.imageVolumes?.get(path);
  }

  async close(): Promise<void> {
    for (const stop of this.#stops) stop();
    this.#stops.clear();
  }

  #get(id: string): MemoryContainer {
    const container = this.#machine.get(id);
    if (container !== undefined) return container;
    throw new RuntimeError(`there is no container ${id}`, {
      code: "no-such-container",
      id,
    });
  }
}

const noUsage = {
  memoryBytes: 0,
  readBytes: 0,
  writtenBytes: 0,
  receivedBytes: 0,
  sentBytes: 0,
} as const;

async function* once(archive: Uint8Array): AsyncGenerator<Uint8Array> {
  yield archive;
}

function notRunning(id: string): RuntimeError {
  return new RuntimeError(`container ${id} is not running`, { code: "not-running", id });
}

function badCommand(id: string, args: readonly string[]): RuntimeError {
  const detail = `${args[0] ?? "the empty command"} is not in the image`;
  return new RuntimeError(`cannot start container ${id}: ${detail}`, {
    code: "bad-command",
    id,
    detail,
  });
}

/** Resolves when the container logs a line, exits or is removed, or when the signal aborts. */
function nextChange(container: MemoryContainer, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      container.readers.delete(done);
      signal.removeEventListener("abort", done);
      resolve();
    };
    container.readers.add(done);
    signal.addEventListener("abort", done);
  });
}
