/** Parses the short and long forms of a service's `volumes` and `tmpfs`. */
import { posix } from "node:path";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { RemoteSource } from "../../../model/storage/sources.ts";
import { describe } from "../../validation/check.ts";
import { toManifestSize } from "../amounts.ts";
import { expectFlag, expectList, expectMap, expectText, expectTexts } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, writtenText, type MapTree, type TextTree, type Tree } from "../files/tree.ts";
import { noteIgnoredLabels } from "../services/ignored-labels.ts";
import type { ServiceContext } from "../services/service-context.ts";
import { noteIgnoredOptions, selinuxRemark } from "./ignored-options.ts";
import { inlineFileOf, inlineKeys, type InlineFile } from "./inline-files.ts";
import { remoteSourceOf } from "./remote-volumes.ts";

const mountKeys = [
  "type",
  "source",
  "target",
  "read_only",
  "consistency",
  "bind",
  "volume",
  "tmpfs",
  "image",
  ...inlineKeys,
];

/**
 * The only part of the host's /sys that is mounted when a service asks for all of it. The container's own
 * /sys has the rest, except the host's network devices.
 */
const controlGroups = "/sys/fs/cgroup";

export interface MountParts {
  readonly type: string;
  readonly source: string;
  readonly target: string;
  readonly isReadOnly: boolean;
  readonly size?: string;
  /** For a tmpfs, true if its files may be executed. */
  readonly isExecutable?: boolean;
  /** For a volume, the subdirectory or file to mount. */
  readonly subpath?: string | undefined;
  /** The mount propagation mode in manifest notation. Undefined for Docker's default, `rprivate`. */
  readonly propagation?: string | undefined;
  /** For a bind mount, true if a missing source must not be created. */
  readonly mustExist?: boolean;
  /** For a bind mount, the file to create if the source is missing. */
  readonly brought?: InlineFile | undefined;
}

/** Returns the mounts by target. If two have the same target, the last one wins. */
export function mountPartsOf(
  service: MapTree,
  context: ServiceContext,
): ReadonlyMap<string, { readonly parts: MountParts; readonly from: Tree }> {
  const { report } = context;
  const all = new Map<string, { readonly parts: MountParts; readonly from: Tree }>();
  const add = (parts: MountParts | undefined, from: Tree): void => {
    if (parts === undefined) return;
    const target = posix.resolve("/", parts.target);
    if (parts.source === "/sys" && target === "/sys") {
      report.remark(
        from.at,
        `the container keeps its own /sys; only the host's ${controlGroups} is mounted`,
        /^mounts/,
      );
      all.set(controlGroups, { parts: { ...parts, source: controlGroups, target: controlGroups }, from });
    } else all.set(target, { parts, from });
  };
  for (const item of expectList(memberOf(service, "volumes"), "volumes", report))
    add(item.kind === "map" ? longMount(item, context) : shortMount(item, context), item);
  for (const text of expectTexts(memberOf(service, "tmpfs"), "paths", report, { orText: true }))
    add(memoryMount(text, report), text);
  return all;
}

const knownOptions =
  /^(|ro|rw|z|Z|U|nocopy|copy|r?(shared|slave|private)|r?bind|cached|delegated|consistent|default)$/;

const noCopy = "nocopy is not supported: an empty volume is always initialized from the image";

/** A network volume is never initialized from the image, so it accepts `nocopy`. */
function checkNoCopy(flag: Tree | undefined, remote: RemoteSource | undefined, report: Report): void {
  if (flag !== undefined && expectFlag(flag, report) === true && remote === undefined)
    report.refuse(flag.at, noCopy);
}

export function remoteOf({ tree }: ServiceContext["project"], volume = ""): RemoteSource | undefined {
  return remoteSourceOf(memberOf(memberOf(tree, "volumes"), volume));
}

/** Parses `[SOURCE:]TARGET[:OPTIONS]`. */
function shortMount(item: Tree, { report, project }: ServiceContext): MountParts | undefined {
  const text = expectText(item, "a volume such as data:/var/lib/data", report);
  if (text === undefined) return undefined;
  const [first = "", second, options = "", ...more] = text.value.split(":");
  // The colon of a Windows drive letter is not a separator.
  const isOfWindows =
    /^[a-z]$/i.test(first) && (second?.startsWith("\\") === true || options.startsWith("/"));
  if (more.length > 0 || isOfWindows || first === "" || second === "") {
    report.refuse(
      text.at,
      `${describe(writtenText(text))} is not of the form [SOURCE:]TARGET[:ro], with Linux paths`,
    );
    return undefined;
  }
  if (/(^|,)[zZ](,|$)/.test(options)) report.remark(text.at, selinuxRemark);
  // Most other known options have no effect in Docker on Linux either, such as Docker Desktop's caching.
  const unknown = options.split(",").find((option) => !knownOptions.test(option));
  if (unknown !== undefined)
    report.note(text.at, `the unknown volume option ${describe(unknown)} is ignored; use ro for read-only`);
  const propagation = propagationOf(options.split(",").find((option) => /^r?(shared|slave)$/.test(option)));
  if (options.split(",").includes("nocopy") && remoteOf(project, first) === undefined)
    report.refuse(text.at, noCopy);
  const isReadOnly = options.split(",").includes("ro");
  if (second === undefined) return { type: "volume", source: "", target: first, isReadOnly };
  return { type: isPath(first) ? "bind" : "volume", source: first, target: second, isReadOnly, propagation };
}

function longMount(item: Tree, { report, project }: ServiceContext): MountParts | undefined {
  const map = expectMap(item, mountKeys, report);
  const type = expectText(memberOf(map, "type"), "a type", report);
  const target = expectText(memberOf(map, "target"), "a path", report);
  if (type === undefined || target === undefined) {
    report.refuse(item.at, `${type === undefined ? "type" : "target"} is missing`);
    return undefined;
  }
  if (!["bind", "volume", "tmpfs"].includes(type.value)) {
    report.refuse(
      type.at,
      `the mount type ${describe(writtenText(type))} is not supported: use bind, volume or tmpfs`,
    );
    return undefined;
  }
  const bind = expectMap(
    memberOf(map, "bind"),
    ["propagation", "create_host_path", "recursive", "selinux"],
    report,
  );
  const propagation = expectText(memberOf(bind, "propagation"), "a string", report);
  const volume = expectMap(memberOf(map, "volume"), ["nocopy", "subpath", "labels"], report);
  noteIgnoredLabels(volume, report);
  noteIgnoredOptions(item, type.value, report);
  const subpath = expectText(memberOf(volume, "subpath"), "a path", report)?.value ?? "";
  const nocopy = memberOf(volume, "nocopy");
  checkNoCopy(nocopy, remoteOf(project, textOf(memberOf(map, "source"))), report);
  const tmpfs = expectMap(memberOf(map, "tmpfs"), ["size", "mode"], report);
  const mode = memberOf(tmpfs, "mode");
  if (mode !== undefined) report.note(mode.at, tmpfsModeNote);
  const size = sizeOf(expectText(memberOf(tmpfs, "size"), "a size", report), report);
  const source = expectText(memberOf(map, "source"), "a string", report);
  if (type.value === "bind" && (source?.value ?? "") === "") {
    report.refuse(source?.at ?? item.at, "source is missing: a bind mount needs a host path");
    return undefined;
  }
  return {
    type: type.value,
    source: source?.value ?? "",
    target: target.value,
    isReadOnly: expectFlag(memberOf(map, "read_only"), report) === true,
    propagation: propagationOf(propagation?.value),
    mustExist: expectFlag(memberOf(bind, "create_host_path"), report) === false,
    brought: inlineFileOf(map, report),
    subpath: type.value !== "volume" || /^(\.\/*)?$/.test(subpath) ? undefined : subpath,
    ...omitUndefined({ size }),
  };
}

function propagationOf(word: string | undefined): string | undefined {
  return word === undefined || /^r?private$/.test(word) ? undefined : word;
}

const tmpfsModeNote = "mode and owner are ignored: a tmpfs is writable by all users in the container";

/** Parses `TARGET[:size=64m,mode=1777]`. */
function memoryMount(text: TextTree, report: Report): MountParts {
  const [target = "", options = ""] = text.value.split(":");
  const isExecutable = options.split(",").findLast((option) => /^(no)?exec$/.test(option)) === "exec";
  const parts: MountParts = { type: "tmpfs", source: "", target, isReadOnly: false, isExecutable };
  let size: string | undefined;
  for (const option of options.split(",")) {
    const [name = "", value = ""] = option.split("=");
    if (name === "size") size = sizeOf({ ...text, value }, report);
    else if (/^(uid|gid|mode)=0?(?!0?1?777$)/.test(option)) report.note(text.at, tmpfsModeNote);
    // Except for `exec`, these options match Muster's defaults.
    else if (!/^(|rw|nosuid|nodev|noexec|exec|mode=0?1?777)$/.test(option))
      report.refuse(text.at, `the tmpfs option ${describe(name)} is not supported; only size and exec are`);
  }
  return size === undefined ? parts : { ...parts, size };
}

function sizeOf(text: TextTree | undefined, report: Report): string | undefined {
  if (text === undefined) return undefined;
  const size = toManifestSize(text.value);
  if (size.ok) return size.value;
  report.refuse(text.at, `${describe(text.value)} ${size.error}`);
  return undefined;
}

/** Returns whether the source is a path rather than a volume name. */
export function isPath(source: string): boolean {
  return /^[./~]/.test(source);
}
