/**
 * A node's snapshots, at most one for each scope. Callers serialise the calls for one scope.
 *
 *     SCOPE/disk          the writable layer
 *     SCOPE/tmpfs/memory  the guest's memory, which contains its secrets
 *     SCOPE/tmpfs/state   the state of the CPUs and devices
 *     SCOPE/tmpfs/links   the guest's MAC and IP addresses
 *     SCOPE/tmpfs/key     the digest of the VM's inputs; written last, so it marks a complete snapshot
 */
import { chmodSync, existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { readIfExists } from "../../../../linux/files.ts";
import type { KernelMounts } from "../../oci/mounts/kernel-mounts.ts";
import { hostTool } from "../host/host-tool.ts";

export interface SnapshotFiles {
  readonly disk: string;
  readonly memory: string;
  readonly state: string;
  readonly links: string;
}

const stateMebibytesMax = 16;

export class SnapshotStore {
  readonly #directory: string;
  readonly #mounts: KernelMounts;

  constructor(directory: string, mounts: KernelMounts) {
    this.#directory = directory;
    this.#mounts = mounts;
  }

  scopes(): readonly string[] {
    return existsSync(this.#directory) ? readdirSync(this.#directory) : [];
  }

  find(scope: string, key: string): SnapshotFiles | undefined {
    const paths = this.#paths(scope);
    return readIfExists(paths.key) === key ? paths : undefined;
  }

  /** Replaces the scope's snapshot with the files that `write` creates. */
  async save(
    {
      scope,
      key,
      memoryMebibytes,
    }: { readonly scope: string; readonly key: string; readonly memoryMebibytes: number },
    write: (files: SnapshotFiles) => Promise<void>,
  ): Promise<void> {
    const paths = this.#paths(scope);
    await this.remove(scope);
    try {
      mkdirSync(paths.tmpfs, { recursive: true, mode: 0o700 });
      this.#mounts.memory(paths.tmpfs, `mode=0700,size=${memoryMebibytes + stateMebibytesMax}m`);
      await write(paths);
      // Only a clone's sandbox exposes these files. QEMU 7.2 opens the memory for writing even for a private mapping.
      chmodSync(paths.memory, 0o666);
      chmodSync(paths.state, 0o444);
      writeFileSync(paths.key, key);
    } catch (error) {
      await this.remove(scope);
      throw error;
    }
  }

  /** The kernel frees the memory when the last clone has exited. */
  async remove(scope: string): Promise<void> {
    this.#mounts.unmount(this.#paths(scope).tmpfs);
    await rm(join(this.#directory, scope), { recursive: true, force: true });
  }

  #paths(scope: string): SnapshotFiles & { readonly tmpfs: string; readonly key: string } {
    const at = (name: string): string => join(this.#directory, scope, name);
    return {
      disk: at("disk"),
      tmpfs: at("tmpfs"),
      memory: at("tmpfs/memory"),
      state: at("tmpfs/state"),
      links: at("tmpfs/links"),
      key: at("tmpfs/key"),
    };
  }
}

export async function copySparsely(from: string, to: string): Promise<void> {
  await hostTool(["cp", "--sparse=always", "--", from, to]);
}
