/**
 * Finds the deployed mounts that an apply would switch to other data, although the file does not say so. Only a
 * path that is relative, or starts with `~`, `$HOME` or `$PWD`, can do that, because its meaning depends on where the
 * file is read. Any other path, or a named volume, is always what the user asks for.
 */
import { posix } from "node:path";
import { shellWord } from "../../../format/shell-quote.ts";
import type { Mount } from "../../../model/deployment/spec.ts";
import { isLocalVolume } from "../../../model/deployment/template.ts";
import { describe } from "../../validation/check.ts";
import { placeholderNames } from "../files/compose-host.ts";
import { isRelative } from "./bind-sources.ts";
import type { DeployedData } from "./deployed-data.ts";
import type { Replacement } from "./fleet-data.ts";
import type { FolderContext } from "./folder-context.ts";
import type { PathMount } from "./project-paths.ts";

/** The result for a mount of a relative path. */
export type MountData = Replacement | "bind" | "embedded";

/** Returns the refusal if the mount would switch to other data. */
export function switchRefusal(mount: PathMount, next: MountData, context: FolderContext): string | undefined {
  const { namespace, data, confirmation } = context;
  const { tail } = mount;
  if (losesFiles(mount, next, context))
    return `${describe(mount.source)} is missing or empty here, and ${namespace}/${mount.name} would lose the files that it has in ${describe(mount.target)}: add the files; to do without them, ${confirmation([mount.name])}`;
  const isInCheckout = (path: string): boolean => path.endsWith(`/${tail}`);
  const replaced = data.replacedBy(
    mount,
    (old) => old.kind === "bind" && isInCheckout(old.source) && !mount.otherSources.includes(old.source),
  );
  const found = replaced.find(({ mount: old }) => {
    if (old.kind === "volume") return isRelative(mount.source) && leavesVolume(old, next, data);
    if (old.kind !== "bind") return false;
    if (next !== "bind" && next !== "embedded") return true;
    // Another relative path, or a new `:ro`, is an edit of the file.
    if (isSameFolder(old.source, mount.path, context) || !(tail === "" || isInCheckout(old.source)))
      return false;
    if (next === "embedded") return old.readOnly;
    return !old.readOnly || context.composeHost.isEmpty(mount.path);
  });
  if (found === undefined) return undefined;
  const { deployment, mount: old } = found;
  const before = old.kind === "bind" ? `the host path ${describe(old.source)}` : formatVolume(old);
  const advice = adviceOf(old, mount, next, { ...context, deployment });
  return `${namespace}/${deployment} has its data in ${before}, and would switch to ${formatData(mount, next)}: ${advice}; to switch, ${confirmation([deployment])}`;
}

/** A checkout lacks the files that git ignores, such as keys and certificates. */
function losesFiles(mount: PathMount, next: MountData, { data, composeHost }: FolderContext): boolean {
  return (
    !mount.isFile &&
    composeHost.isEmpty(mount.path) &&
    data.filesAt(mount).some(({ path }) => !placeholderNames.has(posix.basename(path))) &&
    !(typeof next === "object" && data.exists(next.volume))
  );
}

function leavesVolume(old: Extract<Mount, { kind: "volume" }>, next: MountData, data: DeployedData): boolean {
  if (next === "embedded" || next === "sealed") return false;
  // A named volume becomes a bind mount only through an edit of the file.
  if (next === "bind") return old.bare === true;
  if (!isLocalVolume(old) && old.from === undefined) return true;
  if (old.volume === next.volume) return old.bare === true && (old.subpath ?? "") !== next.subpath;
  // The user has prepared a volume that exists. With nested folders, it may be left over from an earlier file.
  return !data.exists(next.volume) || (old.bare === true && (old.subpath ?? next.subpath) !== "");
}

/** Checkouts may link to one folder. */
function isSameFolder(old: string, path: string, { composeHost: host }: FolderContext): boolean {
  if (old === path) return true;
  const id = host.isOutside === true ? undefined : host.stat(old)?.id;
  return id !== undefined && id === host.stat(path)?.id;
}

function formatVolume(mount: Mount | Exclude<Replacement, "sealed">): string {
  const { volume = "", subpath = "" } = "volume" in mount ? mount : {};
  return `${subpath === "" ? "" : `${describe(subpath)} of `}the volume ${volume}`;
}

function formatData({ path }: PathMount, next: MountData): string {
  if (next === "bind") return `the host path ${describe(path)}`;
  return typeof next === "string" ? "a read-only copy of the files here" : formatVolume(next);
}

function adviceOf(
  old: Mount,
  { source, isReadOnly }: PathMount,
  next: MountData,
  { namespace, deployment, importCommand }: FolderContext & { readonly deployment: string },
): string {
  const keep = (name: string): string => `to keep it there, write ${name} in place of ${describe(source)}`;
  const stop = `muster stop ${namespace}/${deployment}`;
  if (old.kind === "volume") {
    if (
      old.subpath !== undefined ||
      old.perReplica === true ||
      (typeof next === "object" && next.subpath !== "")
    )
      return "to keep it there, restore the earlier paths in the file";
    const data = `${namespace}/volume:${old.volume}`;
    const clone = (volume: string): string =>
      `muster volume snapshot ${data} --name move and muster volume clone ${data}@move ${namespace}/volume:${volume}`;
    return `${keep(old.volume)}${typeof next === "object" ? `; to move it, run ${stop}, ${clone(next.volume)}` : ""}`;
  }
  const path = old.kind === "bind" ? old.source : "";
  if (next === "sealed" && !isReadOnly) return `${keep("that path")}; if the service only reads it, add :ro`;
  if (typeof next !== "object") return keep("that path");
  const command =
    next.subpath === ""
      ? `muster volume import ${namespace}/volume:${next.volume} ${shellWord(path)} on its machine`
      : `${importCommand} in that project folder`;
  return `${keep("that path")}; to move it, run ${stop}, then ${command}, and switch`;
}
