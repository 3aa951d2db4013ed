/** Translates a service's `volumes` and `tmpfs` into manifest mounts and files. */

import { posix } from "node:path";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ownVolumeMount } from "../../../model/storage/replica-data.ts";
import { sourceProblem } from "../../schemas/remote-schema.ts";
import type { Written } from "../../schemas/text-schemas.ts";
import { describe } from "../../validation/check.ts";
import { memberOf, type MapTree, type Tree } from "../files/tree.ts";
import { hasSecretValue } from "../secrets/listed-variables.ts";
import type { DraftValue } from "../services/draft.ts";
import type { ServiceContext } from "../services/service-context.ts";
import { noteTemplate } from "../services/swarm-templates.ts";
import { absolutePath, boundPath, isRelative } from "./bind-sources.ts";
import { boundFolderOf } from "./bound-volumes.ts";
import {
  bytesOf,
  embeddedBytesMax,
  embeddedFiles,
  type EmbeddedFile,
  type EmbeddingLimits,
} from "./embedded-files.ts";
import { withFile } from "./inline-files.ts";
import { mountPartsOf, remoteOf, type MountParts } from "./mount-parts.ts";
import { hasCopies } from "./replicated-volumes.ts";

/** Returns the mounts and embedded files. */
export function mountsOf(
  service: MapTree,
  context: ServiceContext,
): { readonly mounts: readonly DraftValue[]; readonly files: readonly DraftValue[] } {
  const { report, project } = context;
  const all = mountPartsOf(service, context);
  const mounts: DraftValue[] = [];
  const files: DraftValue[] = [];
  const volumes = new Map<string, string>();
  let embeddedBytes = 0;
  for (const [place, { parts, from }] of all) {
    const replacement = context.replacements.get(from);
    const isSealed = replacement === "sealed";
    const mayEmbed = isSealed || (parts.isReadOnly && replacement === undefined);
    const limits = { bytesMax: embeddedBytesMax - embeddedBytes, allowsBinary: isSealed };
    const texts = mayEmbed ? filesToEmbed(parts, from, limits, context) : undefined;
    if (isSealed && !parts.isReadOnly)
      report.remark(
        from.at,
        `${describe(parts.source)} is embedded in the spec as a secret file, which the service cannot change; add :ro if it is not secret`,
        // The stored content is encrypted, and therefore always differs.
        /^files.*\.secret$/,
      );
    let isFile = false;
    for (const text of texts ?? []) {
      embeddedBytes += bytesOf(text);
      const own = posix.resolve("/", text.path);
      isFile ||= own === place;
      const isSecret = isSealed || hasSecretValue(text.content, project.secretVariables, report);
      // Skip a file of an embedded directory if another mount has the same target.
      if (own === place || !all.has(own))
        files.push({ value: isSecret ? { ...text, secret: "true" } : text, from });
    }
    if (isFile) continue;
    // The files of an embedded directory are placed on a tmpfs, which hides the image's files in that
    // directory as a bind mount would.
    const value =
      texts === undefined ? writtenMount(parts, from, context) : { target: parts.target, tmpfs: "0" };
    const own = value !== undefined && "perReplica" in value ? String(value["volume"]) : "";
    const { target } = parts;
    const other = own === "" ? target : (volumes.get(own) ?? target);
    if (other !== target)
      report.refuse(
        from.at,
        `${target} and ${other} both map to the volume name ${own}: give one of the volumes a name`,
      );
    volumes.set(own, target);
    if (value === undefined) continue;
    mounts.push({
      value: "shared" in value && hasCopies(service) ? { ...value, shared: "false" } : value,
      from,
    });
  }
  return { mounts, files };
}

/** Returns the files to embed in the spec, or undefined if the source is not a relative path to small files. */
export function filesToEmbed(
  { type, source, target, brought }: MountParts,
  from: Tree,
  limits: EmbeddingLimits,
  { composeHost: host }: ServiceContext,
): readonly EmbeddedFile[] | undefined {
  if (type !== "bind" || !isRelative(source)) return undefined;
  const path = absolutePath(source, from, host);
  const seen = brought === undefined ? host : withFile(host, path, brought);
  return embeddedFiles({ source: path, target }, seen, limits);
}

function writtenMount(
  parts: MountParts,
  from: Tree,
  context: ServiceContext,
): { readonly [key: string]: Written } | undefined {
  const { report, project } = context;
  const { type, source, target, isReadOnly, size, subpath, propagation } = parts;
  const readOnly = `${isReadOnly}`;
  noteTemplate(type === "bind" ? source : "", from.at, report);
  if (type === "tmpfs" && isReadOnly)
    report.note(from.at, "read_only is ignored: a tmpfs is always writable");
  if (type === "tmpfs") return { target, tmpfs: size ?? "0", exec: `${parts.isExecutable === true}` };
  const replacement = context.replacements.get(from);
  // As with a bind mount, a `bare` volume is not initialized from the image.
  if (typeof replacement === "object")
    return {
      target,
      volume: replacement.volume,
      shared: "true",
      bare: "true",
      readOnly,
      ...omitUndefined({ subpath: replacement.subpath || undefined, propagation }),
    };
  if (type === "bind")
    return {
      target,
      bind: boundPath(parts, from, context),
      readOnly,
      ...omitUndefined({ propagation }),
    };
  const part = subpath === undefined ? {} : { subpath };
  // An anonymous volume belongs to one replica.
  if (source === "") return { ...ownVolume(target), ...part, readOnly };
  const folder = boundFolderOf(memberOf(memberOf(project.tree, "volumes"), source));
  if (folder !== undefined) {
    report.remark(
      folder.at,
      "this volume is a bind mount, so an empty directory is not initialized from the image",
      /^mounts/,
    );
    // Reject `subpath`: anyone who can write to the directory could plant a symlink, and host paths are not
    // checked for symlinks.
    if (subpath !== undefined)
      report.refuse(
        from.at,
        `${source} is a host directory: mount its ${describe(subpath)} by the full path, with type: bind`,
      );
    return writtenMount({ ...parts, type: "bind", source: folder.value, mustExist: true }, from, context);
  }
  // Pass `propagation` through, so that the manifest schema rejects it for a volume.
  const passed = propagation === undefined ? {} : { propagation };
  const remote = remoteOf(project, source);
  if (remote !== undefined) {
    // `checkVolumes` reports an invalid source once, at the volume's definition.
    if (sourceProblem(remote) !== undefined) return undefined;
    report.remark(
      from.at,
      "an empty network volume does not get the image's files, as with nocopy",
      /^mounts/,
    );
    return { target, volume: volumeNameOf(source), remote: { ...remote }, ...part, readOnly, ...passed };
  }
  // Mark the volume as shared between deployments even if only one service mounts it, because a later version
  // of the file may mount it in others.
  return { target, volume: volumeNameOf(source), ...part, shared: "true", readOnly, ...passed };
}

/**
 * Converts a Compose volume name to a valid Muster volume name. The result is visible only in the output of
 * `muster volume`.
 */
export function volumeNameOf(name: string): string {
  return name
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, "-")
    .replaceAll(/^-|-$/g, "");
}

/** Returns a per-replica volume for an anonymous Compose volume. */
export function ownVolume(target: string): { readonly [key: string]: Written } {
  return { target, volume: ownVolumeMount(target).volume, perReplica: "true" };
}
