/**
 * Detects container exits. When a container exits, conmon writes an exit file, which inotify reports
 * immediately. A full scan at the start and at long intervals finds exits that produced no event.
 */
import type { Clock } from "../../../../ports/clock.ts";
import type { ContainerStatus } from "../../../../ports/container-runtime.ts";
import type { InotifyWatcher } from "./inotify.ts";

export interface ExitWatchOptions {
  readonly exitsDirectory: string;
  /** Interval between full scans, and so the longest delay for an exit without an event. */
  readonly scanIntervalMs: number;
}

export interface ExitWatchPorts {
  readonly clock: Clock;
  readonly inotify: Pick<InotifyWatcher, "add" | "remove">;
  /** Returns a container's status, or undefined if it does not exist. */
  readonly statusOf: (id: string) => ContainerStatus | undefined;
  /** Returns the IDs of all containers. */
  readonly ids: () => readonly string[];
}

export class ExitWatch {
  readonly #ports: ExitWatchPorts;
  readonly #options: ExitWatchOptions;
  /**
   * The IDs of the containers whose exit was already reported, by listener. A new listener also receives
   * earlier exits.
   */
  readonly #reported = new Map<(status: ContainerStatus) => void, Set<string>>();
  #cancelScan: (() => void) | undefined;

  constructor(ports: ExitWatchPorts, options: ExitWatchOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  add(listener: (status: ContainerStatus) => void): () => void {
    this.#reported.set(listener, new Set());
    if (this.#reported.size === 1)
      this.#ports.inotify.add(this.#options.exitsDirectory, (name) => {
        if (name === undefined) this.#scan();
        else this.check(name);
      });
    this.#cancelScan?.();
    this.#scheduleScan(0);
    return () => {
      this.#reported.delete(listener);
      if (this.#reported.size === 0) this.close();
    };
  }

  /** Checks whether the container has exited, and notifies the listeners. */
  check(id: string): void {
    const pending = [...this.#reported].filter(([, reported]) => !reported.has(id));
    if (pending.length === 0) return;
    const status = this.#ports.statusOf(id);
    if (status?.phase !== "exited" && status?.phase !== "unknown") return;
    for (const [listener, reported] of pending) {
      reported.add(id);
      listener(status);
    }
  }

  /** Forgets a removed container. */
  forget(id: string): void {
    for (const reported of this.#reported.values()) reported.delete(id);
  }

  close(): void {
    this.#reported.clear();
    this.#ports.inotify.remove(this.#options.exitsDirectory);
    this.#cancelScan?.();
    this.#cancelScan = undefined;
  }

  #scheduleScan(delayMs: number): void {
    this.#cancelScan = this.#ports.clock.at(this.#ports.clock.now() + delayMs, () => {
      this.#scan();
      this.#scheduleScan(this.#options.scanIntervalMs);
    });
  }

  #scan(): void {
    for (const id of this.#ports.ids()) this.check(id);
  }
}
