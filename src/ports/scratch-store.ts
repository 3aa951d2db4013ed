/**
 * The port for scratch directories, which the containers of one instance share. A directory survives agent
 * restarts. A directory in memory is empty after a reboot. Every method is idempotent and may run concurrently.
 */

export interface ScratchRequest {
  readonly name: string;
  /** Keeps the directory in a tmpfs of this size. 0 selects the kernel's default size. */
  readonly memoryBytes?: number;
}

export interface ScratchStore {
  /**
   * Returns the path of a directory, which is created empty and with mode 0777 on first use. Only root can
   * reach the path, and programs in it can be executed. Rejects unless both names are plain file names.
   */
  directory(instance: string, request: ScratchRequest): Promise<string>;
  /** Returns the instances that have directories. */
  list(): Promise<readonly string[]>;
  /** Removes all directories of an instance, without following symlinks. */
  remove(instance: string): Promise<void>;
}
