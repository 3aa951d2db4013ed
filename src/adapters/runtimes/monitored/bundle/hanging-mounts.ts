/** The bundle's record of a container's mounts with `mayHang`. Other containers have no such record. */
import { truncateSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { readIfExists, writeIfChanged } from "../../../../linux/files.ts";
import type { ContainerMount, ContainerSpec } from "../../../../ports/container-runtime.ts";
import type { BundlePaths } from "./layout.ts";

const recordSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ targets: v.array(v.string()), isReleased: v.boolean() }),
);
export type HangingMounts = v.InferOutput<typeof recordSchema>;

const fileOf = ({ directory }: BundlePaths): string => join(directory, "hanging-mounts.json");

export function hangingMountsOf({ mounts = [] }: ContainerSpec): readonly ContainerMount[] {
  return mounts.filter((mount) => mount.kind === "bind" && mount.mayHang === true);
}

export function hangingTargetsOf(spec: ContainerSpec): string[] {
  return hangingMountsOf(spec).map(({ target }) => target);
}

export function readHangingMounts(paths: BundlePaths): HangingMounts | undefined {
  const text = readIfExists(fileOf(paths));
  if (text === undefined) return undefined;
  const parsed = v.safeParse(recordSchema, text);
  // `releaseHangingMounts` empties the file. A power cut can also damage it, and no mount outlives that.
  return parsed.success ? parsed.output : { targets: [], isReleased: true };
}

export function writeHangingMounts(paths: BundlePaths, targets: readonly string[]): void {
  writeIfChanged(fileOf(paths), JSON.stringify({ targets, isReleased: false }));
}

/** Needs no free space, because a replica can leave a machine with a full disk only after its unmount. */
export function releaseHangingMounts(paths: BundlePaths): void {
  truncateSync(fileOf(paths));
}
