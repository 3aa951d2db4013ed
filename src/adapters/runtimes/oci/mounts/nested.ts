/**
 * Assembles mounts and files that are nested in a bind-mounted host directory, and passes the result to the
 * OCI runtime as a single mount.
 *
 * The runtime would find or create each inner mount point by path. That is safe in the image's tree, which
 * nothing else changes at that time. A volume, however, may be shared with running containers, which can race
 * the runtime with a symlink. In such a race, runc before 1.1.14 creates files and directories on the host
 * (CVE-2024-45310), and runc before 1.2.8 mounts over the /proc that it uses for setup (CVE-2025-52881). This
 * module never follows a symlink (safe-open.ts).
 *
 * Two cases are left to the runtime. Mounts nested in a tmpfs are safe, because the tmpfs is private to the
 * container. Mounts nested in a host system path such as `/` or `/sys` are safe, because only the host's root
 * user can change those paths. Assembling such mounts here would also add a second copy of `/` to the host's
 * mount table, and confuse tools that scan the table, for example for cgroups.
 */
import { mkdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { SystemCallError } from "../../../../linux/libc.ts";
import { isSystemPath } from "../../../../model/container/system-paths.ts";
import { isWithin } from "../../../../model/container/tree-path.ts";
import type { ContainerMount } from "../../../../ports/container-runtime.ts";
import { badSpec } from "../../monitored/runtime-failure.ts";
import type { ContainerFile } from "../config/container-files.ts";
import type { KernelMounts } from "./kernel-mounts.ts";
import { UnsafePathError, withPathInside } from "./safe-open.ts";
import { makeStaging, stagingDirectory, treesName } from "./staging.ts";

export interface NestedInput {
  readonly id: string;
  /** The bundle directory. */
  readonly directory: string;
  /**
   * `declared` holds the spec's mounts. `mounts` holds the same mounts in the same order, with sources that
   * the container's users can access.
   */
  readonly declared: readonly ContainerMount[];
  readonly mounts: readonly ContainerMount[];
  readonly files: readonly ContainerFile[];
  /** The host uid of the container's root user. */
  readonly owner: number;
}

export interface Nested {
  readonly mounts: readonly ContainerMount[];
  readonly files: readonly ContainerFile[];
}

type Mounted =
  | {
      readonly kind: "mount";
      readonly target: string;
      readonly mount: ContainerMount;
      readonly origin: string;
    }
  | { readonly kind: "file"; readonly target: string; readonly file: ContainerFile };

/**
 * Assembles the nested mounts, and returns the mounts and files that remain for the runtime. Throws
 * RuntimeError if a mount point cannot be created.
 */
export function nestMounts(input: NestedInput, kernel: KernelMounts): Nested {
  const { declared, mounts, files } = input;
  const parts: readonly Mounted[] = [
    ...mounts.map((mount, index): Mounted => {
      const declaredMount = declared[index];
      return {
        kind: "mount",
        target: mount.target,
        mount,
        origin: declaredMount?.kind === "bind" ? declaredMount.source : "",
      };
    }),
    ...files.map((file): Mounted => ({ kind: "file", target: file.path, file })),
  ];
  const directories = declared.flatMap((mount) =>
    mount.kind === "bind" && !isHostSystemPath(mount.source, input.directory) ? mount.target : [],
  );
  const isInside = (target: string): boolean =>
    directories.some((directory) => directory !== target && isWithin(target, directory));
  if (!parts.some(({ target }) => isInside(target))) return { mounts, files };
  const trees = new MountTrees(input, kernel, parts);
  return {
    mounts: mounts
      .filter(({ target }) => !isInside(target))
      .map((mount) => {
        const isOuter = parts.some(({ target }) => target !== mount.target && isWithin(target, mount.target));
        return directories.includes(mount.target) && mount.kind === "bind" && isOuter
          ? { ...mount, source: trees.make(mount.target) }
          : mount;
      }),
    files: files.filter(({ path }) => !isInside(path)),
  };
}

function isHostSystemPath(source: string, container: string): boolean {
  return isSystemPath(source) || isWithin(container, source);
}

class MountTrees {
  readonly #input: NestedInput;
  readonly #kernel: KernelMounts;
  readonly #parts: readonly Mounted[];
  readonly #directory: string;
  #built = 0;

  constructor(input: NestedInput, kernel: KernelMounts, parts: readonly Mounted[]) {
    this.#input = input;
    this.#kernel = kernel;
    this.#parts = parts;
    const staging = stagingDirectory(input.directory);
    makeStaging(staging);
    this.#directory = join(staging, treesName);
    mkdirSync(this.#directory, { recursive: true, mode: 0o711 });
    // Make the directory unbindable. Otherwise a container that mounts /run would copy all other containers'
    // mount trees, and each such container would double the number of mounts.
    kernel.makeUnbindable(this.#directory);
  }

  /** Assembles the mount for `target` with everything nested in it, and returns its host path. */
  make(target: string): string {
    const part = this.#parts.find((each) => each.target === target);
    try {
      return part === undefined ? "" : this.#build(part);
    } catch (error) {
      if (error instanceof SystemCallError) throw badSpec(this.#input.id, error.message);
      throw error;
    }
  }

  #build(part: Mounted): string {
    const at = join(this.#directory, String((this.#built += 1)));
    if (isFolder(part)) mkdirSync(at, { mode: 0o711 });
    else writeFileSync(at, "", { mode: 0o600 });
    this.#mount(part, at);
    const inner = this.#parts.filter((each) => this.#outerOf(each) === part);
    // Create the mount points through the original host path, because the mount prepared for the container
    // may not be writable.
    if (part.kind === "mount" && part.mount.kind === "bind") {
      for (const each of inner) this.#withMountPoint(part, each, part.origin, () => {});
      if (part.mount.readOnly) this.#kernel.makeReadOnly(at);
    }
    for (const each of inner)
      this.#withMountPoint(part, each, at, (place) => {
        const built = this.#build(each);
        this.#kernel.bindTree(built, place);
        this.#kernel.unmount(built);
      });
    return at;
  }

  #mount(part: Mounted, at: string): void {
    if (part.kind === "file") {
      this.#kernel.bind(part.file.source, at);
      this.#kernel.isolatePropagation(at);
      this.#kernel.sealFile(at, part.file.isReadOnly);
    } else if (part.mount.kind === "tmpfs") {
      const { owner } = this.#input;
      const size = part.mount.sizeBytes > 0 ? `,size=${part.mount.sizeBytes}` : "";
      this.#kernel.tmpfs(at, `mode=1777,uid=${owner},gid=${owner}${size}`, part.mount.exec);
      this.#kernel.isolatePropagation(at);
    } else {
      this.#kernel.bindTree(part.mount.source, at);
      this.#kernel.isolatePropagation(at, part.mount.propagation === "slave");
    }
  }

  /** Returns the innermost other mount that contains the target of `part`. */
  #outerOf(part: Mounted): Mounted | undefined {
    return this.#parts
      .filter((each) => each.kind === "mount" && each !== part && isWithin(part.target, each.target))
      .toSorted((a, b) => b.target.length - a.target.length)[0];
  }

  #withMountPoint(outer: Mounted, part: Mounted, directory: string, use: (place: string) => void): void {
    const path = part.target.slice(outer.target.length + 1);
    try {
      withPathInside(directory, { path, isDirectory: isFolder(part) }, use);
    } catch (error) {
      if (error instanceof UnsafePathError) {
        // Skip a generated file, such as /etc/hosts, if the host directory has a symlink at that path.
        if (part.kind === "file" && part.file.isOwn === true && error.isLink) return;
        throw badSpec(
          this.#input.id,
          `${part.target} cannot be mounted: in the mount at ${outer.target}, ${error.message}`,
        );
      }
      if (!(error instanceof Error && "syscall" in error)) throw error;
      throw badSpec(
        this.#input.id,
        `${part.target} cannot be mounted: its mount point cannot be created in the mount at ${outer.target} (${error.message})`,
      );
    }
  }
}

function isFolder(part: Mounted): boolean {
  if (part.kind === "file") return false;
  return part.mount.kind === "tmpfs" || statSync(part.mount.source).isDirectory();
}
