/**
 * Volume mounts with a `subpath`. Running containers may change the volume at any time, so the OCI runtime
 * never gets a path into it. The subpath is opened one component at a time, and bind-mounted where only root
 * can reach it.
 */
import { mkdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ContainerMount } from "../../../ports/container-runtime.ts";
import { badSpec } from "../monitored/runtime-failure.ts";
import type { KernelMounts } from "./kernel-mounts.ts";
import { openPlaceInside, PlaceRefusal, type OpenPlace } from "./place-inside.ts";
import { makeStaging, partsName, stagingDirectory } from "./staging.ts";

export type VolumePart = Extract<ContainerMount, { readonly kind: "bind" }> & { readonly subpath: string };

export function isPart(mount: ContainerMount): mount is VolumePart {
  return mount.kind === "bind" && mount.subpath !== undefined;
}

/** Opens a volume's subpath. Throws RuntimeError for container `id` if it cannot be opened safely. */
export function openPart(id: string, { source, subpath, target }: VolumePart): OpenPlace {
  try {
    return openPlaceInside(source, { path: subpath, isDirectory: undefined, inherits: true });
  } catch (error) {
    if (!(error instanceof PlaceRefusal || (error instanceof Error && "syscall" in error))) throw error;
    throw badSpec(id, `${target} cannot be mounted: in its volume, ${error.message}`);
  }
}

/**
 * Returns the mounts with each subpath replaced by a staged bind mount. `directory` is the bundle directory.
 */
export function stageParts(
  {
    id,
    directory,
    mounts,
  }: { readonly id: string; readonly directory: string; readonly mounts: readonly ContainerMount[] },
  kernel: KernelMounts,
): readonly ContainerMount[] {
  if (!mounts.some(isPart)) return mounts;
  const staging = stagingDirectory(directory);
  const parts = join(staging, partsName);
  makeStaging(staging);
  mkdirSync(parts, { mode: 0o700 });
  // Keep these mounts out of containers that mount a parent such as /run.
  kernel.setApart(parts);
  return mounts.map((mount, index) => {
    if (!isPart(mount)) return mount;
    using place = openPart(id, mount);
    const source = join(parts, String(index));
    if (statSync(place.path).isDirectory()) mkdirSync(source);
    else writeFileSync(source, "");
    kernel.bind(place.path, source);
    kernel.part(source);
    const { subpath: _subpath, ...whole } = mount;
    return { ...whole, source };
  });
}
