/**
 * A sandbox is the set of containers of one replica, like a Kubernetes pod. This file manages the resources
 * that those containers share besides the network: an IPC namespace, kept alive by a bind mount, and
 * /dev/shm.
 *
 *     <root>/sandboxes/<name>/ipc   the namespace
 *     <root>/sandboxes/<name>/shm   a tmpfs
 *
 * A sandbox is created with its first container and removed with its last. After a power loss the directory
 * remains without its mounts, and `ensure` recreates the mounts.
 */
import { existsSync, mkdirSync, rmSync, statfsSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KeyedMutex } from "../../../model/keyed-mutex.ts";
import { sharedMemoryBytesDefault } from "../../../model/deployment/template.ts";
import type { BundleMetas } from "../monitored/bundle/metadata-cache.ts";
import { listIds } from "../monitored/bundle/layout.ts";
import type { KernelMounts } from "./mounts/kernel-mounts.ts";

export interface Sandbox {
  /** Path of the IPC namespace, for the OCI runtime to join. */
  readonly ipcNamespace: string;
  readonly sharedMemory: string;
}

/** NSFS_MAGIC in statfs(2). */
const namespaceType = 0x6e73_6673;

export interface SandboxesPorts {
  readonly mounts: KernelMounts;
  /** Metadata of the containers that still exist. */
  readonly metas: Pick<BundleMetas, "all">;
}

export class Sandboxes {
  readonly #ports: SandboxesPorts;
  readonly #directory: string;
  /** Serializes the operations on each sandbox. */
  readonly #lock = new KeyedMutex();

  constructor(ports: SandboxesPorts, options: { readonly directory: string }) {
    this.#ports = ports;
    this.#directory = options.directory;
  }

  /**
   * Creates any missing parts of a sandbox. The metadata of the container that needs the sandbox must already
   * exist. Otherwise a concurrent `release` would find the sandbox unused and delete it.
   */
  ensure(name: string, sharedMemoryBytes = sharedMemoryBytesDefault): Promise<Sandbox> {
    return this.#lock.run(name, async () => {
      const directory = join(this.#directory, name);
      const ipcNamespace = join(directory, "ipc");
      const sharedMemory = join(directory, "shm");
      mkdirSync(sharedMemory, { recursive: true, mode: 0o711 });
      if (!existsSync(ipcNamespace)) writeFileSync(ipcNamespace, "", { mode: 0o600 });
      // Nothing is mounted at `shm` yet if `shm` has the same device number as its parent. Checking for tmpfs
      // would not work, because the whole data directory may be on tmpfs.
      if (statSync(sharedMemory).dev === statSync(directory).dev)
        this.#ports.mounts.tmpfs(sharedMemory, `mode=1777,size=${sharedMemoryBytes}`);
      if (statfsSync(ipcNamespace).type !== namespaceType) this.#ports.mounts.ipcNamespace(ipcNamespace);
      return { ipcNamespace, sharedMemory };
    });
  }

  /** Removes the sandbox if no container uses it. */
  release(name: string): Promise<void> {
    return this.#lock.run(name, async () => {
      const directory = join(this.#directory, name);
      const isUsed = this.#ports.metas.all().some(({ sandbox }) => sandbox === name);
      if (isUsed || !existsSync(directory)) return;
      this.#ports.mounts.unmount(join(directory, "ipc"));
      this.#ports.mounts.unmount(join(directory, "shm"));
      rmSync(directory, { recursive: true, force: true });
    });
  }

  /** Removes unused sandboxes left by a crash. */
  async sweep(): Promise<void> {
    for (const name of listIds(this.#directory)) await this.release(name);
  }
}
