/**
 * The agent's side of the guard, the process that kills instances whose lease has expired. This class starts
 * the guard, restarts it if it exits, and writes the lease file. The lease file and the guard's pid file are
 * on a tmpfs, so that a lease does not depend on the disk.
 */
import type { Guard } from "../../../ports/guard.ts";
import type { Logger } from "../../../ports/logger.ts";
import { sinceBootMs } from "../../../linux/since-boot.ts";
import { type GuardedLease, isGuarded, readLeases, writeLeases } from "./lease-file.ts";
import { StopFiles } from "./stop-files.ts";

export interface ProcessGuardOptions {
  /** The start of the paths of the lease file and the pid file. */
  readonly pathPrefix: string;
  /** Command line that runs `guardMain`. */
  readonly command: readonly string[];
  /** The parent cgroup of the containers. */
  readonly cgroupParent: string;
  /** The real path below which replicated volumes are mounted. */
  readonly copiesDirectory?: string;
}

const retryMs = 1_000;

export class ProcessGuard implements Guard {
  readonly #log: Logger;
  readonly #options: ProcessGuardOptions;
  readonly #leasesPath: string;
  readonly #leases: Map<string, GuardedLease>;
  readonly #stopFiles: StopFiles;
  /** Resolves once a guard process is running; undefined while none is running or starting. */
  #guard: Promise<void> | undefined;
  #isClosed = false;

  constructor({ log }: { readonly log: Logger }, options: ProcessGuardOptions) {
    this.#log = log;
    this.#options = options;
    this.#leasesPath = `${options.pathPrefix}leases`;
    this.#stopFiles = new StopFiles(this.#leasesPath);
    this.#leases = new Map(readLeases(this.#leasesPath));
    // The previous agent's guard may have died with that agent.
    if (this.#isNeeded) void this.#ensure().catch(() => undefined);
  }

  now(): number {
    return sinceBootMs();
  }

  async hold(instance: string, until: number, stopAt = until): Promise<void> {
    this.#leases.set(instance, { until, stopAt });
    this.#write();
    await this.#ensure();
  }

  deadline(instance: string): number | undefined {
    return this.#leases.get(instance)?.until;
  }

  setStopSignal(container: string, signal: number | undefined): void {
    try {
      this.#stopFiles.setSignal(container, signal);
    } catch (error) {
      this.#log.warn("cannot pass a stop signal to the guard process", { container, error: String(error) });
    }
  }

  hasStopped(container: string): boolean {
    return this.#stopFiles.isStopped(container);
  }

  release(instance: string): void {
    try {
      if (this.#leases.delete(instance)) this.#write();
      this.#stopFiles.removeAll(instance);
    } catch (error) {
      // The entry has no containers left, and times out.
      this.#log.warn("cannot remove a lease from the lease file", { instance, error: String(error) });
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }

  #write(): void {
    for (const [instance, lease] of this.#leases) if (!isGuarded(lease)) this.#leases.delete(instance);
    writeLeases(this.#leasesPath, this.#leases);
  }

  async #ensure(): Promise<void> {
    this.#guard ??= this.#start().catch((error: unknown) => {
      this.#guard = undefined;
      throw error;
    });
    return this.#guard;
  }

  /**
   * Starts a guard process. The guard is a child process, so the agent notices immediately if the guard
   * exits. The guard is detached, so it outlives the agent. An older guard exits once the new one starts.
   */
  async #start(): Promise<void> {
    const { command, pathPrefix, cgroupParent, copiesDirectory = "" } = this.#options;
    this.#write();
    const child = Bun.spawn(
      [...command, this.#leasesPath, `${pathPrefix}guard`, cgroupParent, copiesDirectory],
      {
        cwd: "/",
        stdin: "ignore",
        stdout: "pipe",
        stderr: "ignore",
        detached: true,
      },
    );
    child.unref();
    const reader = child.stdout.getReader();
    const { done } = await reader.read();
    await reader.cancel();
    if (done)
      throw new Error(
        "the guard process, which kills exclusive replicas when their lease expires, failed to start",
      );
    void child.exited.then(() => {
      this.#guard = undefined;
      if (this.#isNeeded) this.#restart(child.signalCode ?? child.exitCode);
    });
  }

  get #isNeeded(): boolean {
    return !this.#isClosed && [...this.#leases.values()].some(isGuarded);
  }

  #restart(how: unknown): void {
    this.#log.warn(
      "the guard process, which kills exclusive replicas when their lease expires, exited; restarting the guard",
      { how: String(how) },
    );
    this.#ensure().catch((error: unknown) => {
      this.#log.error(
        "cannot restart the guard process that enforces lease expiry; replicas of exclusive deployments will stop on this node",
        {
          error: String(error),
        },
      );
      setTimeout(() => this.#isNeeded && this.#restart(error), retryMs).unref();
    });
  }
}
