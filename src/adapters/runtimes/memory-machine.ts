/**
 * The containers of a simulated machine. The containers outlive the agent, as on a real machine: the caller
 * keeps this object, and each agent run opens a new `MemoryRuntime` on it.
 */
import { assert } from "../../model/assert.ts";
import type { LogLine } from "../../model/container/log-line.ts";
import type { LimitCounts } from "../../model/problems/limit-hits.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ContainerSpec, ContainerStatus } from "../../ports/container-runtime.ts";
import { MemoryLogArchive } from "./log-archive/memory-log-archive.ts";

/** The scripted behavior of a container's main process or of an exec process. */
export interface MemoryProgram {
  /** If false, the program is missing from the image and cannot start. */
  readonly exists: boolean;
  /** Lines that the program prints when it starts. */
  readonly output: readonly {
    readonly stream: "stdout" | "stderr";
    readonly text: string;
  }[];
  /** Time after which the program exits. If undefined, it runs until it gets a signal. */
  readonly endsAfterMs: number | undefined;
  /** The exit code when the program exits without a signal. */
  readonly exitCode: number;
  /** If true, only SIGKILL stops the program. */
  readonly ignoresSignals: boolean;
  /** For exec: copies stdin to stdout, and exits at end of input. */
  readonly echoesInput: boolean;
}

/** A program that runs until it gets a signal. */
export const waitingProgram: MemoryProgram = {
  exists: true,
  output: [],
  endsAfterMs: undefined,
  exitCode: 0,
  ignoresSignals: false,
  echoesInput: false,
};

export interface MemoryMachineOptions {
  /** Returns the behavior of the program with these arguments. Called for each start. */
  readonly programOf: (args: readonly string[], spec?: ContainerSpec) => MemoryProgram;
}

export interface MemoryContainer {
  spec: ContainerSpec;
  readonly program: MemoryProgram;
  status: ContainerStatus;
  /** Signals received, oldest first. */
  signals?: readonly number[];
  isFrozen: boolean;
  /** True from `reclaim` until the thaw. */
  isReclaimed: boolean;
  /** The exit code of a program that would have exited while frozen. The program exits at the thaw. */
  pendingExitCode?: number;
  /** True during `uninterruptible`, which also defers the exit with `pendingExitCode`. */
  isInKernel?: boolean;
  /** Set by a test to simulate the program's cumulative CPU time. */
  cpuMicros: number;
  /** Set by a test to simulate the kernel's counters. */
  limitCounts?: LimitCounts;
  cpuDelays?: () => { readonly cpuWaitMicros: number; readonly throttledPeriods: number };
  /** Set by a test to simulate image volumes: the host directory of each path. */
  imageVolumes?: ReadonlyMap<string, string>;
  readonly lines: LogLine[];
  /** Archives copied in, by path. `copyOut` returns them unchanged. */
  readonly archives: Map<string, Uint8Array>;
  /** Callbacks that run when the container logs a line, exits or is removed. */
  readonly readers: Set<() => void>;
  cancelEnd: () => void;
}

const killSignal = 9;

export class MemoryMachine {
  readonly clock: Clock;
  readonly logArchive = new MemoryLogArchive();
  readonly #options: MemoryMachineOptions;
  readonly #containers = new Map<string, MemoryContainer>();
  readonly #listeners = new Set<(status: ContainerStatus) => void>();
  #nextPid = 100;

  constructor(ports: { readonly clock: Clock }, options: MemoryMachineOptions) {
    this.clock = ports.clock;
    this.#options = options;
  }

  get(id: string): MemoryContainer | undefined {
    return this.#containers.get(id);
  }

  /** Returns all containers in creation order. */
  all(): readonly MemoryContainer[] {
    return [...this.#containers.values()];
  }

  programOf(args: readonly string[]): MemoryProgram {
    return this.#options.programOf(args);
  }

  create(spec: ContainerSpec): void {
    assert(!this.#containers.has(spec.id), "a container is created once");
    this.#containers.set(spec.id, {
      spec,
      program: this.#options.programOf(spec.args, spec),
      status: { id: spec.id, labels: spec.labels, phase: "created" },
      isFrozen: false,
      isReclaimed: false,
      cpuMicros: 0,
      lines: [...(this.#containers.get(spec.replaces ?? "")?.lines ?? [])],
      archives: new Map(),
      readers: new Set(),
      cancelEnd: () => {},
    });
  }

  start(container: MemoryContainer): void {
    assert(container.status.phase === "created", "a container runs once");
    const { id, labels } = container.status;
    container.status = { id, labels, phase: "running", pid: this.#nextPid++ };
    for (const { stream, text } of container.program.output)
      container.lines.push({ stream, atMs: this.clock.wallMs(), text });
    wake(container);
    const { endsAfterMs, exitCode } = container.program;
    if (endsAfterMs === undefined) return;
    container.cancelEnd = this.clock.at(this.clock.now() + endsAfterMs, () =>
      this.endOnceThawed(container, exitCode),
    );
  }

  signal(container: MemoryContainer, signal: number): void {
    container.signals = [...(container.signals ?? []), signal];
    if (signal === killSignal) this.end(container.status.id, 128 + signal);
    else if (!container.program.ignoresSignals) this.endOnceThawed(container, 128 + signal);
  }

  /** Makes the container's program exit now or, if the container is frozen, at the thaw. */
  endOnceThawed(container: MemoryContainer, exitCode: number): void {
    if (container.isFrozen) container.pendingExitCode ??= exitCode;
    else this.end(container.status.id, exitCode);
  }

  thaw(id: string): void {
    const container = this.#containers.get(id);
    if (container === undefined) return;
    container.isFrozen = false;
    container.isReclaimed = false;
    if (container.pendingExitCode !== undefined) this.end(id, container.pendingExitCode);
  }

  /** Makes the container's program exit. Does nothing if it is not running. */
  end(id: string, exitCode: number): void {
    const container = this.#containers.get(id);
    if (container === undefined || container.status.phase !== "running") return;
    if (container.isInKernel === true) container.pendingExitCode ??= exitCode;
    else this.#ended(container, { phase: "exited", exitCode });
  }

  /** Simulates a system call that waits for a disk. Even a killed program exits only when the call returns. */
  async uninterruptible<T>(container: MemoryContainer, call: Promise<T>): Promise<T> {
    container.isInKernel = true;
    const result = await call;
    container.isInKernel = false;
    const { pendingExitCode: exitCode, status } = container;
    if (exitCode !== undefined && status.phase === "running")
      this.#ended(container, { phase: "exited", exitCode });
    return result;
  }

  /** Returns the IDs of an instance's containers. */
  idsOf(instance: string): readonly string[] {
    return [...this.#containers.keys()].filter((id) => id.startsWith(`${instance}-`));
  }

  /** Simulates SIGKILL to all of a container's processes. A container that has not started is deleted. */
  kill(id: string): void {
    if (this.#containers.get(id)?.status.phase === "created") this.#containers.delete(id);
    else this.end(id, 137);
  }

  /** Simulates a power loss: all programs stop with an unknown exit status, and no listener is notified. */
  losePower(): void {
    this.#listeners.clear();
    for (const container of this.#containers.values())
      if (container.status.phase === "running") this.#ended(container, { phase: "unknown" });
  }

  remove(id: string): void {
    const container = this.#containers.get(id);
    if (container === undefined) return;
    this.end(id, 137);
    this.#containers.delete(id);
    const isInherited = this.all().some(({ spec }) => spec.replaces === id);
    if (!isInherited) this.logArchive.add(container.spec, container.lines);
    wake(container);
  }

  watch(listener: (status: ContainerStatus) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #ended(container: MemoryContainer, end: Pick<ContainerStatus, "phase" | "exitCode">): void {
    const { id, labels } = container.status;
    container.cancelEnd();
    container.isFrozen = false;
    container.isReclaimed = false;
    container.status = { id, labels, ...end };
    wake(container);
    for (const listener of this.#listeners) listener(container.status);
  }
}

function wake(container: MemoryContainer): void {
  for (const reader of container.readers) reader();
}
