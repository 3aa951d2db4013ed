/**
 * Decides what each relative path of a project becomes. On a node, a folder is a bind mount. Where the services cannot
 * reach the folder, as from a laptop, it is a shared volume that is named after its path.
 */
import { posix } from "node:path";
import { shortList } from "../../../model/short-list.ts";
import { describe } from "../../validation/check.ts";
import type { Fault } from "../../yaml/source.ts";
import { memberOf, textOf, type Tree } from "../files/tree.ts";
import type { ServiceContext } from "../services/service-context.ts";
import { isRelative, looksLikeFile } from "./bind-sources.ts";
import { switchRefusal, type MountData } from "./data-switches.ts";
import type { FolderContext } from "./folder-context.ts";
import { DeployedData, isFolderVolume } from "./deployed-data.ts";
import { embeddedFiles } from "./embedded-files.ts";
import { emptyFleet, type FolderOptions, type ProjectFolder } from "./fleet-data.ts";
import { volumeNameOf } from "./mount-lists.ts";
import { checkNamedVolumes } from "./named-volumes.ts";
import { volumesOf } from "./volume-rules.ts";
import { pathGroupsOf, pathMountsOf, writesFolder, type PathGroup, type PathMount } from "./project-paths.ts";

const namesMax = 5;
/** The volume may be on another machine, whose clock differs. */
const clockSkewMs = 5_000;

export interface ResolvedFolders {
  readonly folders: readonly ProjectFolder[];
  /** The errors that stop an apply of a service, by `NAMESPACE/NAME`. The files themselves are valid. */
  readonly blocked: ReadonlyMap<string, readonly Fault[]>;
}

/** Fills `replacements`. `importCommand` is the command that imports the project's folders. */
export function resolveFolders(
  service: ServiceContext,
  options: FolderOptions & { readonly importCommand: string },
): ResolvedFolders {
  const { project, namespace, report } = service;
  const { fleetData = emptyFleet, foldersAsVolumes = false, manager } = options;
  const blocked = new Map<string, readonly Fault[]>();
  const context: FolderContext = {
    ...options,
    ...service,
    data: new DeployedData(foldersAsVolumes ? emptyFleet : fleetData, namespace, project, manager),
    confirmation: (names) =>
      manager === undefined
        ? "apply with --switch-data"
        : `run ${names.map((name) => `muster delete ${namespace}/${name}`).join(" and ")}, which deletes no data, and GitOps deploys the commit`,
    block(names, { at }, message) {
      const fault = report.faultOf(at, message);
      for (const name of new Set(names.map((one) => `${namespace}/${one}`)))
        blocked.set(name, [...(blocked.get(name) ?? []), fault]);
    },
  };
  const { relative = [], absolute = [] } = Object.groupBy(pathMountsOf(service), ({ source }) =>
    isRelative(source) ? "relative" : "absolute",
  );
  const groups = pathGroupsOf(relative, project.folder);
  for (const mount of options.switchesData === true ? [] : absolute) {
    const message = switchRefusal(mount, "bind", context);
    if (message !== undefined) context.block([mount.name], mount.from, message);
  }
  const folders = groups.flatMap((group) =>
    report.about(
      group.mounts.map((mount) => mount.service),
      () => resolveGroup(group, groups, context) ?? [],
    ),
  );
  if (!foldersAsVolumes) checkNamedVolumes(context);
  return { folders, blocked };
}

function resolveGroup(
  group: PathGroup,
  all: readonly PathGroup[],
  context: FolderContext,
): ProjectFolder | undefined {
  const { top, volume, mounts } = group;
  const { composeHost: host, data, foldersAsVolumes, switchesData } = context;
  if (top.isFile && mounts.every((one) => one.isReadOnly && one.isEmbeddable)) return undefined;
  // A checkout may lack an imported folder with a name such as example.org.
  const isFolder =
    !top.isFile && (host.stat(top.path) !== undefined || !looksLikeFile(top) || data.exists(volume));
  const isWritten = mounts.some(writesFolder);
  const isCandidate = isFolder && (isWritten || !isEmbedded(group, context));
  const collision = isCandidate ? collisionOf(group, all, context) : undefined;
  const isVolume = isCandidate && (!canBind(context) || prefersVolume(group, all, context));
  if (isVolume && collision !== undefined) context.report.refuse(top.from.at, collision);
  const refusals = mounts.flatMap((mount) => {
    const next = isVolume
      ? { volume, subpath: posix.relative(top.path, mount.path) }
      : fileData(mount, context);
    if (next !== "bind" && next !== "embedded") context.replacements.set(mount.from, next);
    const message = switchesData === true ? undefined : switchRefusal(mount, next, context);
    return message === undefined ? [] : { at: mount.from, message };
  });
  // All users of a folder must get the same data, so they wait for each other.
  const names = mounts.map(({ name }) => name);
  const unknown = names.find((name) => data.deployed.unknown.includes(name));
  if (unknown !== undefined)
    context.block(
      names,
      top.from,
      `no leader of ${context.namespace}/${unknown} responds, so it is not known where its data is: try again in a moment`,
    );
  else for (const { at, message } of refusals) context.block(names, at, message);
  if (isCandidate && foldersAsVolumes !== true && unknown === undefined && refusals.length === 0) {
    const message = isVolume ? checkVolume(group, all, context) : checkBindMount(group, collision, context);
    if (message !== undefined) context.block(names, top.from, message);
  }
  return isCandidate ? { path: top.path, volume, isReadOnly: !isWritten } : undefined;
}

function canBind({ composeHost, data }: FolderContext): boolean {
  return composeHost.isOutside !== true && !data.deployed.isEditor;
}

/** Returns whether a folder that no enabled service writes to is copied into the specs. */
function isEmbedded({ top, volume, mounts, hasDisabledWriter }: PathGroup, context: FolderContext): boolean {
  const { data, composeHost: host, report } = context;
  if (!mounts.every(({ isEmbeddable }) => isEmbeddable)) return false;
  const mayHaveOtherFiles = hasDisabledWriter || host.isEmpty(top.path);
  if (context.foldersAsVolumes === true) return !hasDisabledWriter;
  const usesVolume = data.mounts((mount) => isFolderVolume(mount, volume));
  if (mayHaveOtherFiles)
    return !usesVolume && (mounts.some((one) => data.filesAt(one).length > 0) || !data.exists(volume));
  // A new `:ro` asks for the copy. Otherwise this checkout may just lack the files that were imported.
  const keepsVolume =
    context.switchesData !== true &&
    data.mounts((mount) => isFolderVolume(mount, volume) && isReadOnly(mount));
  if (keepsVolume)
    report.note(
      top.from.at,
      `${describe(top.source)} stays the volume ${volume}; to embed the files of this folder instead, ${context.confirmation(mounts.map(({ name }) => name))}`,
    );
  return !keepsVolume;
}

function isReadOnly(mount: object): boolean {
  return "readOnly" in mount && mount.readOnly === true;
}

/** Returns what a path becomes that is not in a volume. */
function fileData(mount: PathMount, context: FolderContext): MountData {
  if (mount.isEmbeddable && mount.isReadOnly) return "embedded";
  if (!mount.isSealable) return "bind";
  const staysSealed =
    context.switchesData !== true && context.data.filesAt(mount).some(({ secret }) => secret);
  return !canBind(context) || staysSealed ? "sealed" : "bind";
}

/** Decides on a node, where the folder could also be a bind mount. */
function prefersVolume(group: PathGroup, all: readonly PathGroup[], context: FolderContext): boolean {
  if (context.foldersAsVolumes === true) return true;
  // An empty folder follows the others, so that the whole project can still be applied from a laptop.
  const followsOthers = (): boolean =>
    context.composeHost.isEmpty(group.top.path) &&
    all.some((one) => one.mounts.some(writesFolder) && hasVolume(one, all, context) === true);
  return hasVolume(group, all, context) ?? followsOthers();
}

/** Returns undefined if neither the fleet nor the file asks for a volume or for a bind mount. */
function hasVolume(group: PathGroup, all: readonly PathGroup[], context: FolderContext): boolean | undefined {
  const { data, project } = context;
  const { volume } = group;
  if (context.switchesData !== true && isBound(group, data)) return false;
  if (data.mounts((mount) => isFolderVolume(mount, volume))) return true;
  // A named volume of Compose has this name, and may have other data.
  const isTaken = data.usersOf(volume).some(({ application }) => application !== undefined);
  if (isTaken || collisionOf(group, all, context) !== undefined) return false;
  const hasCopies = textOf(memberOf(entryOf(volume, project), "x-muster-copies")) === "2";
  return hasCopies || data.exists(volume) || undefined;
}

function isBound({ mounts }: PathGroup, data: DeployedData): boolean {
  return data.mounts((old) => old.kind === "bind" && mounts.some(({ path }) => path === old.source));
}

/** Returns the top-level volume of that name. */
function entryOf(volume: string, { tree }: FolderContext["project"]): Tree | undefined {
  const section = memberOf(tree, "volumes");
  const entries = section?.kind === "map" ? [...section.entries] : [];
  return entries.find(([key]) => volumeNameOf(key) === volume)?.[1].value;
}

/** Returns the error if another folder or a named volume of the project needs the same name. */
function collisionOf(
  group: PathGroup,
  all: readonly PathGroup[],
  { project }: FolderContext,
): string | undefined {
  const { top, volume } = group;
  const other = all.find(
    (one) =>
      one !== group &&
      one.volume === volume &&
      !one.top.isFile &&
      one.mounts.some((mount) => !mount.isEmbeddable),
  );
  const named = [...project.known]
    .flatMap((service) => volumesOf(memberOf(memberOf(project.tree, "services"), service)))
    .find(([key]) => volumeNameOf(key) === volume);
  const hasOptions = memberOf(entryOf(volume, project), "driver_opts") !== undefined;
  if (other === undefined && named === undefined && !hasOptions) return undefined;
  const rival = other === undefined ? `the volume ${named?.[0] ?? volume}` : describe(other.top.source);
  return `${describe(top.source)} and ${rival} both map to the volume name ${volume}: rename ${other === undefined ? "the folder" : "one of them"}`;
}

/** Returns the reason why a folder's volume cannot be mounted yet, or else adds a remark. */
function checkVolume(
  { top, volume, mounts }: PathGroup,
  all: readonly PathGroup[],
  context: FolderContext,
): string | undefined {
  const { data, report, namespace, importCommand, composeHost: host } = context;
  const folder = describe(top.source);
  const foreign = data.foreignUserOf(volume);
  if (foreign !== undefined && !data.mounts((mount) => isFolderVolume(mount, volume)))
    return `${folder} would be the volume ${volume}, which ${namespace}/${foreign.name} of another application mounts: rename the folder, or write ${volume} in its place to share the volume`;
  const remark = (text: string): undefined => {
    report.remark(top.from.at, `${folder} is the volume ${volume}${text}`, /^mounts/);
    return undefined;
  };
  if (hasNewerFiles(top.path, volume, context))
    return `${folder} has changed since its volume ${volume} was last used: if the volume is out of date, run ${importCommand} --replace; then ${context.confirmation([])}. To mount the folder itself, write its absolute path`;
  if (data.exists(volume)) return remark(", and the service does not see the folder on this computer");
  const isRequired = mounts.some(({ mustExist }) => mustExist) && host.stat(top.path) === undefined;
  const isEmpty = host.isEmpty(top.path) && !isRequired && !mounts.some(({ brought }) => brought);
  // The fleet records where a shared volume is, so the service waits for a machine that is off.
  if (isEmpty && data.unreachable.length > 0) return remark("");
  if (isEmpty) return remark(`, which starts empty${leftOverHint(all, context)}`);
  if (data.unreachable.length > 0)
    return `${folder} is the volume ${volume}, and ${data.formatUnreachable()}`;
  const where = context.manager === undefined ? "" : " in a folder that has the files";
  const canEmbed = mounts.some(writesFolder) && embeddedFiles({ source: top.path, target: "/" }, host);
  const orEmbed = canEmbed ? "; if no service writes to it, add :ro instead" : "";
  const state = isRequired ? "must exist" : "is not empty";
  return `${folder} ${state}, and the fleet does not have it yet: to copy it into the volume ${volume}, run ${importCommand}${where}${orEmbed}`;
}

/** A deleted service leaves no spec. If it wrote to the folder after the import, the volume is out of date. */
function hasNewerFiles(path: string, volume: string, context: FolderContext): boolean {
  const { data, composeHost: host } = context;
  if (!canBind(context) || context.switchesData === true || data.usersOf(volume).length > 0) return false;
  const times = data.storedVolumes().flatMap((one) => (one.volume === volume ? one.usedAtMs : []));
  return (
    times.length > 0 && !host.isEmpty(path) && host.isChangedSince(path, Math.max(...times) + clockSkewMs)
  );
}

/** A deleted service leaves no spec, so a renamed folder shows only in a volume that nothing mounts. */
function leftOverHint(all: readonly PathGroup[], { data, project }: FolderContext): string {
  const isDeclared = (volume: string): boolean =>
    all.some((group) => group.volume === volume) || entryOf(volume, project) !== undefined;
  const unused = [...new Set(data.storedVolumes().map(({ volume }) => volume))].filter(
    (volume) => !isDeclared(volume) && data.usersOf(volume).length === 0,
  );
  return unused.length === 0 ? "" : `; no deployment mounts the data in ${shortList(unused, namesMax)}`;
}

/** Returns the reason why a folder cannot be bind-mounted, or else notes that its volume is not used. */
function checkBindMount(
  group: PathGroup,
  collision: string | undefined,
  context: FolderContext,
): string | undefined {
  const { top, volume } = group;
  const { data, report, composeHost: host } = context;
  const folder = describe(top.source);
  if (collision !== undefined || data.usersOf(volume).length > 0) return undefined;
  if (data.exists(volume))
    report.note(
      top.from.at,
      `${folder} stays a bind mount, although the volume ${volume} exists; to use the volume, stop the service, run ${context.importCommand} unless the volume is up to date, and ${context.confirmation([])}`,
    );
  else if (data.unreachable.length > 0 && !isBound(group, data) && context.switchesData !== true) {
    const message = `${folder} may have become the volume ${volume}, and ${data.formatUnreachable()}`;
    if (host.isEmpty(top.path))
      return `${message}; to start on the empty folder, ${context.confirmation([])}`;
    report.note(
      top.from.at,
      `${folder} is bind-mounted, but a machine that does not respond may have newer data in the volume ${volume}`,
    );
  }
  return undefined;
}
