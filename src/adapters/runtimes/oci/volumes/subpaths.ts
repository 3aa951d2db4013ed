/**
 * Volume mounts with a `subpath`. Running containers may change the volume at any time, so the OCI runtime
 * never gets a path inside the volume. The subpath is opened one component at a time, and bind-mounted in a
 * directory that only root can enter.
 */
import { mkdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ContainerMount } from "../../../../ports/container-runtime.ts";
import { badSpec } from "../../monitored/runtime-failure.ts";
import type { KernelMounts } from "../mounts/kernel-mounts.ts";
import { openPathInside, UnsafePathError, type OpenPath } from "../mounts/safe-open.ts";
import { makeStaging, partsName, stagingDirectory } from "../mounts/staging.ts";

export type SubpathMount = Extract<ContainerMount, { readonly kind: "bind" }> & { readonly subpath: string };

export function isSubpathMount(mount: ContainerMount): mount is SubpathMount {
  return mount.kind === "bind" && mount.subpath !== undefined;
}

/** Opens a volume's subpath. Throws RuntimeError for container `id` if it cannot be opened safely. */
export function openSubpath(id: string, { source, subpath, target }: SubpathMount): OpenPath {
  try {
    return openPathInside(source, { path: subpath, isDirectory: undefined, inherits: true });
  } catch (error) {
    if (!(error instanceof UnsafePathError || (error instanceof Error && "syscall" in error))) throw error;
    throw badSpec(id, `${target} cannot be mounted: in its volume, ${error.message}`);
  }
}

/**
 * Returns the mounts with each subpath replaced by a staged bind mount. `directory` is the bundle directory.
 */
export function stageSubpaths(
  {
    id,
    directory,
    mounts,
  }: { readonly id: string; readonly directory: string; readonly mounts: readonly ContainerMount[] },
  kernel: KernelMounts,
): readonly ContainerMount[] {
  if (!mounts.some(isSubpathMount)) return mounts;
  const staging = stagingDirectory(directory);
  const parts = join(staging, partsName);
  makeStaging(staging);
  mkdirSync(parts, { mode: 0o700 });
  // Keep these mounts out of containers that mount a parent such as /run.
  kernel.makeUnbindable(parts);
  return mounts.map((mount, index) => {
    if (!isSubpathMount(mount)) return mount;
    using place = openSubpath(id, mount);
    const source = join(parts, String(index));
    if (statSync(place.path).isDirectory()) mkdirSync(source);
    else writeFileSync(source, "");
    kernel.bind(place.path, source);
    kernel.isolatePropagation(source);
    const { subpath: _subpath, ...rest } = mount;
    return { ...rest, source };
  });
}
