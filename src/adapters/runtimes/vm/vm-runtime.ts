/** The runtime `vm`. This class redirects the operations that the host's kernel cannot perform to the guest. */
import { existsSync } from "node:fs";
import type { ExecSession } from "../../../model/container/exec.ts";
import type { FileSpec } from "../../../model/deployment/spec.ts";
import type { LimitCounts } from "../../../model/problems/limit-hits.ts";
import type { Clock } from "../../../ports/clock.ts";
import type {
  AttachOptions,
  ContainerSpec,
  ListeningSocket,
  ContainerStatus,
  ContainerUsage,
  TimedFreeze,
} from "../../../ports/container-runtime.ts";
import { declaredFilePath } from "../monitored/bundle/declared-file.ts";
import { bundlePaths, runtimeDirectories } from "../monitored/bundle/layout.ts";
import { MonitoredContainers } from "../monitored/monitored-containers.ts";
import { monitoredContainersDefaults } from "../monitored/options.ts";
import { asRuntimeError, attempting } from "../monitored/runtime-failure.ts";
import type { Guest } from "./guest/guest.ts";
import { resizeScript } from "./guest/program-lines.ts";
import { vmPaths } from "./host/vm-paths.ts";
import { copyFromGuest, copyToGuest } from "./sessions/guest-copy.ts";
import { guestListeners } from "./guest/listeners.ts";
import { isPausedClone, readRecord } from "./snapshots/warm-record.ts";
import { RestoreError } from "./snapshots/warm-starts.ts";
import { VmContainers, type VmRuntimeOptions, type VmRuntimePorts } from "./vm-containers.ts";

export const vmRuntimeDefaults = {
  ...monitoredContainersDefaults,
  // A create includes the boot, and removals must not queue behind a few slow boots.
  parallelMax: 16,
} as const;

export class VmRuntime extends MonitoredContainers {
  readonly #opened: { kind?: VmContainers };
  readonly #root: string;
  readonly #clock: Clock;

  constructor(ports: VmRuntimePorts, options: VmRuntimeOptions) {
    const opened: { kind?: VmContainers } = {};
    super(
      { ...ports, openKind: (place) => (opened.kind = new VmContainers(place, ports, options)) },
      options,
    );
    this.#opened = opened;
    this.#root = options.root;
    this.#clock = ports.clock;
  }

  override async create(spec: ContainerSpec, signal?: AbortSignal): Promise<void> {
    try {
      await super.create(spec, signal);
    } catch (error) {
      if (!(error instanceof Error && error.cause instanceof RestoreError)) throw error;
      await super.create(spec, signal);
    }
  }

  override async list(): Promise<readonly ContainerStatus[]> {
    const directories = runtimeDirectories(this.#root);
    return (await super.list()).map((status) => {
      const paths = bundlePaths(directories, status.id);
      return {
        ...status,
        acceleration: existsSync(vmPaths(paths).kvm) ? "kvm" : "emulated",
        ...(readRecord(paths)?.stage === "clone" ? { fromSnapshot: true } : {}),
      };
    });
  }

  async snapshot(id: string): Promise<void> {
    const control = this.#guest(id)?.control;
    if (control === undefined) return;
    await attempting("snapshot", id, async () =>
      this.#opened.kind?.warmStarts.snapshot(this.inspect(id), control),
    );
  }

  async listeners(id: string, timeoutMs?: number): Promise<readonly ListeningSocket[]> {
    const guest = this.#guest(id);
    return guest === undefined || guest.isFrozen() ? [] : guestListeners(guest.control, timeoutMs);
  }

  override async thaw(id: string): Promise<void> {
    await super.thaw(id);
    this.#sendStaleFiles(id);
  }

  override async freezeFor(id: string, limitMs: number, signal: AbortSignal): Promise<TimedFreeze> {
    const freeze = await super.freezeFor(id, limitMs, signal);
    return { end: () => freeze.end().finally(() => this.#sendStaleFiles(id)) };
  }

  #sendStaleFiles(id: string): void {
    // A kill also thaws, and must not wait for the guest. After a failure, the next thaw or rewrite retries.
    this.#guest(id)
      ?.sendStaleFiles()
      .catch(() => undefined);
  }

  override async rewrite(id: string, index: number, file: FileSpec): Promise<void> {
    await super.rewrite(id, index, file);
    await this.#opened.kind?.warmStarts.fileChanged(this.inspect(id).paths);
    if (isPausedClone(this.inspect(id).paths)) return;
    const source = declaredFilePath(this.inspect(id).paths, index, file);
    await attempting("rewrite a file of", id, async () =>
      this.#guest(id, ["created", "running"])?.fileChanged(source),
    );
  }

  override async attach(id: string, options: AttachOptions = {}): Promise<ExecSession> {
    const session = await super.attach(id, options);
    const guest = this.#guest(id, ["created", "running"]);
    if (guest === undefined || options.terminal === undefined) return session;
    guest.notify(resizeScript(options.terminal));
    return { ...session, resize: (columns, rows) => guest.notify(resizeScript({ columns, rows })) };
  }

  override async copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>> {
    const guest = this.#guest(id);
    if (guest === undefined || guest.isFrozen()) return super.copyOut(id, path);
    return copyFromGuest(guest.sessions, { id, path }, this.#clock).catch((error: unknown) => {
      throw asRuntimeError(id, "copy from", error);
    });
  }

  override async copyIn(id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> {
    const guest = this.#guest(id);
    if (guest === undefined || guest.isFrozen()) return super.copyIn(id, path, archive);
    await attempting("copy into", id, () => copyToGuest(guest.sessions, { id, path }, archive));
  }

  override async usage(ids?: readonly string[]): Promise<readonly ContainerUsage[]> {
    const withGuest = async (host: ContainerUsage): Promise<ContainerUsage> => {
      const counters = this.#guest(host.id)?.counters;
      if (counters === undefined) return host;
      await counters.refresh();
      const { isMemoryUnknown, ...measured } = host;
      const usage = { ...measured, ...counters.sample?.usage, cpuMicros: counters.cpuMicros };
      // The guest's kernel has a memory controller, even if the host's has none.
      if (isMemoryUnknown) return counters.sample === undefined ? { ...usage, isMemoryUnknown } : usage;
      return { ...usage, memoryBytes: Math.min(usage.memoryBytes, host.memoryBytes) };
    };
    return Promise.all((await super.usage(ids)).map(withGuest));
  }

  override async cpuMicros(id: string): Promise<number> {
    await this.#guest(id)?.counters.refresh();
    return this.#guest(id, ["created", "running", "exited"])?.counters.cpuMicros ?? super.cpuMicros(id);
  }

  override async limitCounts(id: string): Promise<LimitCounts> {
    const counters = this.#guest(id)?.counters;
    await counters?.refresh();
    return counters?.sample?.limits ?? super.limitCounts(id);
  }

  /** Returns the Linux guest of a container in one of the phases. */
  #guest(id: string, phases: readonly ContainerStatus["phase"][] = ["running"]): Guest | undefined {
    const { status, ...container } = this.inspect(id);
    return status !== undefined && phases.includes(status.phase)
      ? this.#opened.kind?.guestOf(container)
      : undefined;
  }
}
