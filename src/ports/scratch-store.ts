/**
 * The port for scratch directories, which the containers of one instance share. A directory survives agent
 * restarts. A directory in memory is empty after a reboot. Every method is idempotent and may run concurrently.
 */
import type { FileContent } from "../model/container/file-content.ts";

export interface ScratchRequest {
  readonly name: string;
  /** Keeps the directory in a tmpfs of this size. 0 selects the kernel's default size. */
  readonly memoryBytes?: number;
}

/** A directory whose files are replaced together. */
export interface AtomicDirectory {
  readonly name: string;
  readonly files: readonly (FileContent & { readonly path: string; readonly mode: number })[];
  readonly group: number;
  /** The relative paths at which other mounts are nested. No symlink is at or above them. */
  readonly mountPoints: readonly string[];
}

export interface ScratchStore {
  /**
   * Returns the path of a directory, which is created empty and with mode 0777 on first use. Only root can
   * reach the path, and programs in it can be executed. Rejects unless both names are plain file names.
   */
  directory(instance: string, request: ScratchRequest): Promise<string>;
  /**
   * Creates or updates a directory in memory, which is not touched if its files are unchanged. Returns its path,
   * and the path of the current files, which has no symlinks. Calls for one instance take effect in order.
   */
  publish(
    instance: string,
    directory: AtomicDirectory,
  ): Promise<{ readonly path: string; readonly current: string }>;
  /** Like `publish`, but skips the directories that do not exist. */
  refresh(instance: string, directories: readonly AtomicDirectory[]): Promise<void>;
  /** Returns the instances that have directories. */
  list(): Promise<readonly string[]>;
  /** Removes all directories of an instance, without following symlinks. */
  remove(instance: string): Promise<void>;
}
