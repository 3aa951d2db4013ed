/**
 * Mounts network volumes with the kernel's clients. A child process makes each system call (mount-child.ts),
 * and the agent reads only the mount table.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { isErrno } from "../../linux/files.ts";
import { runProgram } from "../../linux/run-program.ts";
import { assert } from "../../model/assert.ts";
import type { RemoteMountId, RemoteVolumes } from "../../ports/remote-volumes.ts";
import type { RemoteSource } from "../../model/storage/sources.ts";

export interface KernelRemoteVolumesOptions {
  /** Separates the mounts of several agents on one machine. */
  readonly dataDirectory: string;
  /** The command line that starts `mountMain`. */
  readonly command: readonly string[];
  readonly timeoutMs?: number;
}

/** Outside the data directory, so that no backup, measurement or removal of that reaches a server's files. */
const mountsDirectory = "/run/muster-remote";
const timeoutMsDefault = 30_000;

export class KernelRemoteVolumes implements RemoteVolumes {
  readonly #options: KernelRemoteVolumesOptions;
  readonly #root: string;

  constructor(options: KernelRemoteVolumesOptions) {
    this.#options = options;
    this.#root = join(mountsDirectory, Bun.hash(options.dataDirectory).toString(16));
  }

  async mount(id: RemoteMountId, source: RemoteSource, signal: AbortSignal): Promise<void> {
    if (this.#isMounted(id)) return;
    signal.throwIfAborted();
    mkdirSync(this.#pathOf(id), { recursive: true, mode: 0o700 });
    await this.#run("mount", id, JSON.stringify(source), signal);
  }

  async directory(id: RemoteMountId): Promise<string | undefined> {
    return this.#isMounted(id) ? this.#pathOf(id) : undefined;
  }

  async list(): Promise<readonly RemoteMountId[]> {
    return existsSync(this.#root) ? readdirSync(this.#root) : [];
  }

  async abort(id: RemoteMountId): Promise<void> {
    if (this.#isMounted(id)) await this.#run("abort", id);
  }

  async unmount(id: RemoteMountId): Promise<void> {
    try {
      if (this.#isMounted(id)) await this.#run("unmount", id);
    } catch (error) {
      // The kernel detaches the mount first, and then waits for the server.
      if (this.#isMounted(id)) throw error;
    }
    for (const path of [this.#pathOf(id), this.#root])
      try {
        rmdirSync(path);
      } catch (error) {
        if (!isErrno(error, "ENOENT", "ENOTEMPTY")) throw error;
      }
  }

  #pathOf(id: RemoteMountId): string {
    assert(/^[a-z0-9]+$/.test(id), "the ID of a mount is a plain file name");
    return join(this.#root, id);
  }

  #isMounted(id: RemoteMountId): boolean {
    const path = this.#pathOf(id);
    return readFileSync("/proc/self/mountinfo", "utf8")
      .split("\n")
      .some((line) => line.split(" ", 5)[4] === path);
  }

  /** Does not wait for a killed child, which may stay in the kernel until the server responds. */
  async #run(operation: string, id: RemoteMountId, input = "", cancel?: AbortSignal): Promise<void> {
    const { command, timeoutMs = timeoutMsDefault } = this.#options;
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), timeoutMs);
    const signal = cancel === undefined ? timeout.signal : AbortSignal.any([cancel, timeout.signal]);
    const result = await Promise.race([
      new Promise<void>((resolve) => {
        signal.addEventListener("abort", () => resolve());
      }),
      runProgram([...command, operation, this.#pathOf(id)], { input, signal }),
    ]).finally(() => clearTimeout(timer));
    cancel?.throwIfAborted();
    if (result === undefined) throw new Error(`the server did not respond within ${timeoutMs / 1_000} s`);
    if (result.exitCode !== 0)
      throw new Error(result.stderr.trim() || `${operation} exited with ${result.exitCode}`);
  }
}
