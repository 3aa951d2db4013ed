/**
 * Maps a container path to a host path for `muster cp`, when /proc/PID/root cannot be used because the
 * container has exited or runs under gVisor. A path in a bind mount is accessed through the mount's source.
 * Nothing is mounted for a copy, because symlinks in the container's filesystem could redirect the mount.
 */
import { readdirSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import * as v from "valibot";
import { commandName } from "../../../model/problems/advice-text.ts";
import type { Advice } from "../../../model/problems/advice.ts";
import { isMountTree } from "./mounts/staging.ts";
import { readHangingMounts } from "../monitored/bundle/hanging-mounts.ts";
import type { BundlePaths } from "../monitored/bundle/layout.ts";

export type CopyLocation =
  | { readonly ok: true; readonly root: string; readonly path: string }
  | { readonly ok: false; readonly detail: string; readonly helps?: readonly Advice[] };

const mountsSchema = v.object({
  mounts: v.array(
    v.object({
      destination: v.string(),
      type: v.string(),
      source: v.string(),
      options: v.array(v.string()),
    }),
  ),
});

export interface CopyLocationInput {
  readonly paths: BundlePaths;
  /** The text of config.json. */
  readonly config: string;
  /** Absolute path in the container. */
  readonly path: string;
  readonly isWriting: boolean;
  /** True under gVisor, which mounts its own tmpfs over an empty /tmp. */
  readonly isSandboxed: boolean;
}

export function copyLocation({
  paths,
  config,
  path,
  isWriting,
  isSandboxed,
}: CopyLocationInput): CopyLocation {
  const { merged } = paths;
  const hanging = readHangingMounts(paths);
  const clean = posix.normalize(path);
  const isIn = (directory: string): boolean => `${clean}/`.startsWith(`${directory}/`);
  const memory = (directory: string): CopyLocation => ({
    ok: false,
    detail: `${directory} is a tmpfs that only the container can see; while it runs, use ${commandName("exec")} with tar`,
    helps: [{ kind: "exec" }],
  });
  const mount = v.parse(mountsSchema, JSON.parse(config)).mounts.findLast((one) => isIn(one.destination));
  if (mount?.type === "tmpfs") return memory(mount.destination);
  if (mount?.type === "bind" && hanging?.isReleased === true)
    return { ok: false, detail: `${mount.destination} is not mounted, because the replica has stopped` };
  if (mount?.type === "bind" && (hanging?.targets.includes(mount.destination) || isDirectory(mount.source))) {
    if (isWriting && mount.options.includes("ro") && !isMountTree(mount.source))
      return { ok: false, detail: `${mount.destination} is read-only` };
    return { ok: true, root: mount.source, path: clean.slice(mount.destination.length) || "/" };
  }
  if (isSandboxed && isIn("/tmp") && isEmptyDirectory(join(merged, "tmp"))) return memory("/tmp");
  return { ok: true, root: merged, path };
}

function isDirectory(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
}

function isEmptyDirectory(path: string): boolean {
  try {
    return readdirSync(path).length === 0;
  } catch {
    return false;
  }
}
