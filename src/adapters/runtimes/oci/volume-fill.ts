/**
 * A volume that is empty begins with what the image has at its place: owner, mode and content.
 * Programs without root's rights count on it, and it is what they get from Docker and Podman.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  statSync,
} from "node:fs";
import { rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { isErrno } from "../../../linux/files.ts";
import type { KeyedLock } from "../../../linux/keyed-lock.ts";
import { runProgram } from "../../../linux/run-program.ts";
import type { ContainerMount, ContainerSpec } from "../../../ports/container-runtime.ts";
import type { BundlePaths } from "../monitored/bundle.ts";
import { followInside } from "../monitored/inside-path.ts";
import { badSpec } from "../monitored/runtime-failure.ts";
import type { KernelMounts } from "./kernel-mounts.ts";
import { mountOverlay } from "./overlay.ts";
import { isPart, openPart } from "./volume-parts.ts";

const permissionBits = 0o7777;

type Volume = Extract<ContainerMount, { readonly kind: "bind" }>;

/** A volume, or a directory in one. */
interface Fillable {
  readonly source: string;
  readonly target: string;
  /** Beside the volume. What is called so is complete, and on its way in: after a crash the next container goes on with it. */
  readonly whole: string;
}

/** Before the container's root is mounted: owners are still those that the image names. */
export async function fillVolumes(
  spec: ContainerSpec,
  paths: BundlePaths,
  { mounts, fills }: { readonly mounts: KernelMounts; readonly fills: KeyedLock },
): Promise<void> {
  const volumes = (spec.mounts ?? []).filter(
    (mount): mount is Volume => mount.kind === "bind" && mount.isVolume === true,
  );
  // Who shares a volume waits until it is whole.
  const sources = [...new Set(volumes.map(({ source }) => source))].toSorted();
  const fillAll = sources.reduceRight(
    (next, source) => () => fills.run(source, next),
    async () => {
      const wholes = volumes.filter((volume) => !isPart(volume));
      await fillEmpty(
        spec,
        wholes.map((volume) => ({ ...volume, whole: wholeCopyOf(volume) })),
        paths,
        mounts,
      );
      // Afterwards: with the place of a part in it, a volume is empty no more.
      for (const part of volumes.filter(isPart)) {
        using place = openPart(spec.id, part);
        const fillable = { source: place.path, target: part.target, whole: wholeCopyOf(part) };
        if (statSync(place.path).isDirectory()) await fillEmpty(spec, [fillable], paths, mounts);
      }
    },
  );
  await fillAll();
}

async function fillEmpty(
  spec: ContainerSpec,
  volumes: readonly Fillable[],
  paths: BundlePaths,
  mounts: KernelMounts,
): Promise<void> {
  for (const { source, whole } of volumes) if (existsSync(whole)) await moveIn(whole, source);
  const empty = volumes.filter(({ source }) => readdirSync(source).length === 0);
  if (empty.length === 0) return;
  const aside = join(paths.directory, "fill");
  const [upper = "", work = ""] = ["upper", "work"].map((name) => join(aside, name));
  for (const directory of [upper, work]) mkdirSync(directory, { recursive: true, mode: 0o700 });
  mountOverlay(mounts, paths.merged, { layers: spec.layers, upper, work });
  try {
    for (const [index, volume] of empty.entries()) {
      const found = followInside(paths.merged, volume.target);
      if (found?.stat.isDirectory() !== true) continue;
      await fill(spec.id, join(paths.merged, found.path), volume, join(aside, `copy-${index}`));
    }
  } finally {
    mounts.unmount(paths.merged);
    await rm(aside, { recursive: true, force: true });
  }
}

/**
 * Others may have the empty directory open, so it stays the same one and what the copy holds moves in, piece by piece. Nothing is ever
 * copied into the volume itself: a replica that runs could put a link in the way, to the machine's own files.
 */
async function fill(
  id: string,
  from: string,
  { source: volume, whole }: Fillable,
  copy: string,
): Promise<void> {
  await copyTree(id, from, copy);
  if (hasMoved(copy, whole)) return moveIn(whole, volume);
  // Volumes on a disk of their own. By this name the next removal of a volume takes away what a crash leaves.
  const beside = join(dirname(whole), `.removed-${Bun.randomUUIDv7()}`);
  try {
    await copyTree(id, from, beside);
    if (hasMoved(beside, whole)) await moveIn(whole, volume);
  } finally {
    await rm(beside, { recursive: true, force: true });
  }
}

function wholeCopyOf({ source, subpath }: Volume): string {
  const part = subpath === undefined ? "" : `.${Bun.hash(subpath).toString(16)}`;
  return join(dirname(source), `.filling-${basename(source)}${part}`);
}

async function moveIn(whole: string, volume: string): Promise<void> {
  for (const name of readdirSync(whole)) {
    const place = join(volume, name);
    // Whoever has the volume open may have made it meanwhile. A volume that is a disk itself stays empty.
    if (lstatSync(place, { throwIfNoEntry: false }) === undefined) hasMoved(join(whole, name), place);
  }
  const { uid, gid, mode } = statSync(whole);
  chownSync(volume, uid, gid);
  chmodSync(volume, mode & permissionBits);
  await rm(whole, { recursive: true, force: true });
}

/** False when they are on different disks. */
function hasMoved(from: string, to: string): boolean {
  try {
    renameSync(from, to);
    return true;
  } catch (error) {
    if (isErrno(error, "EXDEV")) return false;
    throw error;
  }
}

export async function copyTree(id: string, from: string, to: string): Promise<void> {
  const { exitCode, stderr } = await runProgram(["cp", "--archive", "--no-target-directory", "--", from, to]);
  if (exitCode !== 0)
    throw badSpec(id, `what the image has could not be copied to a volume: ${stderr.trim()}`);
}
