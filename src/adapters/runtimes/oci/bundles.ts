/** The OCI bundles of one adapter: the host resources that they share, their file access and their removal. */
import { existsSync } from "node:fs";
import { basename } from "node:path";
import { readIfExists } from "../../../linux/files.ts";
import { KeyedMutex } from "../../../model/keyed-mutex.ts";
import { helpsField } from "../../../model/problems/advice.ts";
import { RuntimeError } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { CopyTarget } from "../copy/copy-process.ts";
import type { BundleMetas } from "../monitored/bundle/metadata-cache.ts";
import type { HostState, MonitoredContainer } from "../monitored/container-kind.ts";
import { copyLocation } from "./copy-location.ts";
import { openMachine, type Machine } from "./machine.ts";
import type { BundlePorts } from "./make-bundle.ts";
import { removeStaged, stagingDirectory } from "./mounts/staging.ts";
import { Sandboxes } from "./sandbox.ts";
import { AppArmor } from "./security/apparmor.ts";
import { readHangingMounts, releaseHangingMounts } from "../monitored/bundle/hanging-mounts.ts";
import type { BundlePaths } from "../monitored/bundle/layout.ts";
import { runBundleProcess } from "./bundle-process.ts";

interface CopyAccess {
  readonly pid: number | undefined;
  readonly isWriting: boolean;
  /** True if `pid` is the container's program, and not a sandbox around the program. */
  readonly isVisible: boolean;
}

/** The command lines that start the child processes. A request is appended to each. */
export interface BundleCommands {
  readonly copyCommand: readonly string[];
  readonly bundleCommand: readonly string[];
}

export class Bundles implements BundlePorts {
  readonly machine: Machine;
  readonly sandboxes: Sandboxes;
  readonly metas: BundleMetas;
  readonly fills = new KeyedMutex();
  readonly appArmor: AppArmor;
  readonly bundleCommand: readonly string[];
  readonly #copyCommand: readonly string[];

  constructor({ directories, metas, tree }: HostState, log: Logger, commands: BundleCommands) {
    this.machine = openMachine(tree);
    this.metas = metas;
    this.appArmor = new AppArmor({ log });
    this.#copyCommand = commands.copyCommand;
    this.bundleCommand = commands.bundleCommand;
    const ports = { mounts: this.machine.mounts, metas };
    this.sandboxes = new Sandboxes(ports, { directory: directories.sandboxes });
    this.sandboxes.sweep().catch((error: unknown) => {
      log.warn("cannot remove the IPC namespaces and /dev/shm mounts of deleted containers", {
        error: String(error),
      });
    });
  }

  copyTarget(
    { id, paths }: MonitoredContainer,
    path: string,
    { pid, isWriting, isVisible }: CopyAccess,
  ): CopyTarget {
    const target = {
      command: this.#copyCommand,
      id,
      path,
      name: basename(path),
      ownerBase: this.metas.read(paths)?.idBase ?? 0,
    };
    // /proc/PID/root of a running container includes its mounts.
    if (pid !== undefined && isVisible) return { ...target, root: `/proc/${pid}/root` };
    const config = readIfExists(paths.config) ?? '{"mounts":[]}';
    const isSandboxed = pid !== undefined;
    const place = copyLocation({ paths, config, path, isWriting, isSandboxed });
    if (place.ok) return { ...target, root: place.root, path: place.path };
    const { detail, helps } = place;
    throw new RuntimeError(`cannot copy ${path} in container ${id}: ${detail}`, {
      code: "bad-path",
      id,
      path,
      detail,
      ...helpsField(helps),
    });
  }

  /** See `ContainerRuntime.releaseVolumes`. */
  async releaseVolumes({ paths }: Pick<MonitoredContainer, "paths">): Promise<void> {
    const hanging = readHangingMounts(paths);
    if (hanging === undefined) return;
    await this.#unstageInChild(paths);
    if (!hanging.isReleased) releaseHangingMounts(paths);
  }

  /** The last unmount of a file system waits for its writes. */
  async #unstageInChild(paths: BundlePaths): Promise<void> {
    if (existsSync(stagingDirectory(paths.directory)))
      await runBundleProcess(this.bundleCommand, { paths }, "unstage");
  }

  /** Unmounts a bundle, and removes its sandbox if no other container uses that. */
  async release({ paths }: MonitoredContainer): Promise<void> {
    const { metas } = this;
    const { mounts } = this.machine;
    if (readHangingMounts(paths) !== undefined) await this.#unstageInChild(paths);
    removeStaged(mounts, stagingDirectory(paths.directory));
    mounts.unmount(paths.merged);
    mounts.unmount(paths.secrets);
    const sandbox = metas.read(paths)?.sandbox;
    if (sandbox === undefined) return;
    // Drop this container's cached metadata first. Otherwise two concurrent removals could each see that the
    // other container still uses the sandbox, and neither would remove the sandbox.
    metas.forget(paths);
    await this.sandboxes.release(sandbox);
  }

  async close(): Promise<void> {
    await this.sandboxes.sweep();
    this.machine.mounts.close();
  }
}
