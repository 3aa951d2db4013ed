/** Finds a project's bind mounts of relative paths, and groups those that reach the same files. */
import { createHash } from "node:crypto";
import { posix } from "node:path";
import { labelOf } from "../../../model/deployment/dns-label.ts";
import { heldVolumeNameMax } from "../../../model/storage/guest-volume.ts";
import { parseVolumeName } from "../../values/container.ts";
import { Report } from "../files/report.ts";
import { memberOf, type Tree } from "../files/tree.ts";
import type { ServiceContext } from "../services/service-context.ts";
import { absolutePath, isDockerSocket, isRelative } from "./bind-sources.ts";
import { bytesOf, embeddedBytesMax } from "./embedded-files.ts";
import { withFile } from "./inline-files.ts";
import { filesToEmbed, volumeNameOf } from "./mount-lists.ts";
import { mountPartsOf, type MountParts } from "./mount-parts.ts";

export interface PathMount extends MountParts {
  /** The name in the file. */
  readonly service: string;
  /** The deployment's name. */
  readonly name: string;
  /** False if the profiles disable the service. */
  readonly isEnabled: boolean;
  readonly from: Tree;
  /** The absolute path on this computer. */
  readonly path: string;
  /** The part of the path that is the same in every checkout and for every user. */
  readonly tail: string;
  /** The service's bind mounts, as absolute paths. */
  readonly otherSources: readonly string[];
  readonly isFile: boolean;
  /** True if the source is text that fits into the spec. */
  readonly isEmbeddable: boolean;
  /** True if the source is one file that fits into the spec, and that the service probably only reads. */
  readonly isSealable: boolean;
}

/** A mounted path, with the mounts of that path and of the paths below it. */
export interface PathGroup {
  /** A mount of the outermost path. */
  readonly top: PathMount;
  readonly volume: string;
  /** The mounts of the enabled services. */
  readonly mounts: readonly PathMount[];
  readonly hasDisabledWriter: boolean;
}

/** `all` has mounts of relative paths. */
export function pathGroupsOf(all: readonly PathMount[], projectFolder: string): readonly PathGroup[] {
  const enabled = all.filter(({ isEnabled }) => isEnabled);
  const byPath = new Map(enabled.toReversed().map((mount) => [mount.path, mount]));
  const topOf = (path: string): PathMount | undefined =>
    (path === "/" ? undefined : topOf(posix.dirname(path))) ?? byPath.get(path);
  const groups = Map.groupBy(all, ({ path }) => topOf(path));
  return [...groups].flatMap(([top, mounts]) =>
    top === undefined
      ? []
      : {
          top,
          volume: folderVolumeName(posix.relative(projectFolder, top.path)),
          mounts: mounts.filter(({ isEnabled }) => isEnabled),
          hasDisabledWriter: mounts.some((mount) => !mount.isEnabled && writesFolder(mount)),
        },
  );
}

export function writesFolder({ isReadOnly, isFile }: PathMount): boolean {
  return !isReadOnly && !isFile;
}

/** Images, fonts and key stores. Any other binary file without `:ro` may be a database. */
const assetExtension = /\.(ico|png|jpe?g|gif|webp|woff2?|ttf|der|cer|p12|pfx|jks|keytab|gpg)$/i;

/** Returns the bind mounts whose path depends on where the file is read, or by whom. */
export function pathMountsOf(context: ServiceContext): readonly PathMount[] {
  const { project, composeHost: host } = context;
  // `mountsOf` reports the errors of the enabled services.
  const quiet = { ...context, report: new Report() };
  const mounts: PathMount[] = [];
  for (const service of project.known) {
    const tree = memberOf(memberOf(project.tree, "services"), service);
    let bytesLeft = embeddedBytesMax;
    const all = tree?.kind === "map" ? [...mountPartsOf(tree, quiet)] : [];
    const otherSources = all.map(([, { parts, from }]) => absolutePath(parts.source, from, host));
    for (const [target, { parts, from }] of all) {
      if (parts.type !== "bind" || /^[a-z]:|\\/i.test(parts.source)) continue;
      const path = absolutePath(parts.source, from, host);
      const tail = tailOf(parts.source, from, context);
      if (tail === undefined || isDockerSocket(path)) continue;
      const isEnabled = project.services.has(service);
      if (!isEnabled && parts.isReadOnly) continue;
      const seen = parts.brought === undefined ? host : withFile(host, path, parts.brought);
      const isFile = seen.stat(path)?.isFile === true;
      const mayEmbed = isEnabled && (parts.isReadOnly || isFile);
      const texts = mayEmbed ? filesToEmbed(parts, from, { bytesMax: bytesLeft }, context) : undefined;
      for (const text of parts.isReadOnly ? (texts ?? []) : []) bytesLeft -= bytesOf(text);
      // A service that gets an empty file without `:ro` is meant to fill it.
      const isEmbeddable = texts !== undefined && (parts.isReadOnly || texts[0]?.content !== "");
      const isAsset = isFile && texts === undefined && (parts.isReadOnly || assetExtension.test(path));
      const isSealable =
        (isFile && isEmbeddable) ||
        (isAsset && filesToEmbed(parts, from, { allowsBinary: true }, context) !== undefined);
      const name = labelOf(service);
      mounts.push({
        ...parts,
        target,
        service,
        name,
        isEnabled,
        from,
        path,
        tail,
        otherSources,
        isFile,
        isEmbeddable,
        isSealable,
      });
    }
  }
  return mounts;
}

/** Returns undefined for a path that is the same everywhere. */
function tailOf(source: string, from: Tree, { project, composeHost }: ServiceContext): string | undefined {
  const text = memberOf(from, "source") ?? from;
  const [first] = (text.kind === "text" ? text.filled?.values : undefined) ?? [];
  const isBase = (first?.name === "PWD" || first?.name === "HOME") && source.startsWith(first.value);
  if (!isRelative(source) && !source.startsWith("~") && !isBase) return undefined;
  const base = isRelative(source)
    ? project.folder
    : absolutePath(isBase ? first.value : "~", from, composeHost);
  return posix.relative(base, absolutePath(source, from, composeHost)).replace(/^(\.\.(\/|$))+/, "");
}

const hashLength = 8;

/**
 * Returns the volume's name for a path relative to the project folder. Stored data is found by this name, so it
 * depends on the path alone, and must never change. A hash stands in for the parts that a name cannot hold.
 */
export function folderVolumeName(relativePath: string): string {
  const path = relativePath.normalize("NFC");
  const name = volumeNameOf(path === "" ? "project" : path.replaceAll(/(?<=^|\/)\.\.(?=\/|$)/g, "parent"));
  if (/^[ -~]*$/.test(path) && name.length <= heldVolumeNameMax && parseVolumeName(name).ok) return name;
  const hash = createHash("sha256").update(path).digest("hex").slice(0, hashLength);
  return volumeNameOf(`${name.slice(0, heldVolumeNameMax - hashLength - 1) || "folder"}-${hash}`);
}
