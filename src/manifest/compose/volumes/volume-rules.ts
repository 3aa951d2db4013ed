/** Validates the top-level volumes of a Compose project, which its services share. */
import { describe } from "../../validation/check.ts";
import { nearest } from "../../validation/nearest.ts";
import { noteIgnoredLabels } from "../services/ignored-labels.ts";
import { namedVolumesOf } from "./docker-names.ts";
import { boundFolderOf } from "./bound-volumes.ts";
import { expectFlag, expectMap, expectText, noteUnknownKeys } from "../files/expect.ts";
import { volumeNameOf } from "./mount-lists.ts";
import { isPath } from "./mount-parts.ts";
import type { Project } from "../files/project.ts";
import { templateMessage } from "../services/swarm-templates.ts";
import type { Report } from "../files/report.ts";
import { sectionKeys } from "../files/section-keys.ts";
import { memberOf, textOf, type Tree } from "../files/tree.ts";
import { checkRemoteSource, remoteSourceOf } from "./remote-volumes.ts";

/** Checks the volumes that services use. */
export function checkVolumes(project: Project, namespace: string, report: Report): void {
  const { tree, services } = project;
  const declared = memberOf(tree, "volumes");
  const inUse = [...services.values()].flatMap(({ value }) => volumesOf(value));
  const used = new Set(inUse.map(([volume]) => volume));
  const unused = [...(declared?.kind === "map" ? declared.entries.keys() : [])]
    .filter((volume) => !used.has(volume))
    .slice(0, candidatesMax);
  const byName = new Map<string, string>();
  for (const [volume, from] of inUse) {
    if (memberOf(declared, volume) === undefined) checkUndeclared(volume, unused, from, report);
    const name = volumeNameOf(volume);
    const other = byName.get(name);
    if (other === undefined) checkVolume(memberOf(declared, volume), report);
    else if (other !== volume)
      report.refuse(
        from.at,
        `${volume} and ${other} both map to the volume name ${name}: rename one of them`,
      );
    byName.set(name, other ?? volume);
  }
  noteIgnoredNames([...used], { project, namespace }, report);
}

/**
 * Warns that a volume's `name` field is ignored. Docker uses that field as the volume's name across the host.
 * Muster uses the key under `volumes:`, and cannot switch, because deployed projects store their data under
 * that key.
 */
function noteIgnoredNames(
  used: readonly string[],
  { project, namespace }: { readonly project: Project; readonly namespace: string },
  report: Report,
): void {
  const declared = memberOf(project.tree, "volumes");
  const named = namedVolumesOf(project).filter(({ key }) => used.includes(key));
  const byName = Map.groupBy(named, ({ dockerName }) => dockerName);
  for (const { key, dockerName } of named) {
    const name = memberOf(memberOf(declared, key), "name");
    if (name === undefined || dockerName === `${project.name}_${key}`) continue;
    const same = (byName.get(dockerName) ?? []).map((one) => one.key);
    report.note(
      name.at,
      templateMessage(dockerName) ??
        (same.length > 1
          ? `${same.join(" and ")} are one volume in Docker but separate volumes in Muster: use one of them in all mounts`
          : `name is ignored: the volume is ${volumeNameOf(key)} in the namespace ${namespace}; to share it between projects, use the same key and the same -n`),
    );
  }
}

/** Maximum number of names to compare with a possible typo, because the comparison is slow. */
const candidatesMax = 50;

/**
 * Handles a volume that is missing from the top-level `volumes`. Such a volume is accepted, because Compose
 * files from self-hosting catalogs often omit the declaration. A name that resembles an unused declared
 * volume is refused, because that typo would mount an empty volume.
 */
function checkUndeclared(volume: string, unused: readonly string[], from: Tree, report: Report): void {
  const shown = describe(volume);
  const suggestion = nearest(volume, unused);
  const template = templateMessage(volume);
  if (template !== undefined) report.refuse(from.at, template);
  else if (!/^[\w.-]+$/.test(volume))
    report.refuse(
      from.at,
      `${shown} is not a valid volume name; a directory path must start with /, or with ./ to be relative to this file`,
    );
  else if (suggestion !== undefined)
    report.refuse(from.at, `there is no volume ${shown}; did you mean ${suggestion}?`);
  else
    report.note(
      from.at,
      `${shown} is treated as a volume although the top-level volumes does not define it; for a directory, write ${describe(`./${volume}`)}`,
    );
}

function checkVolume(volume: Tree | undefined, report: Report): void {
  const map = expectMap(volume, sectionKeys.volumes, report);
  noteIgnoredLabels(map, report);
  const external = memberOf(map, "external");
  if (external?.kind !== "map") expectFlag(external, report);
  const driver = expectText(memberOf(map, "driver"), "a driver", report);
  const options = memberOf(map, "driver_opts");
  const folder = boundFolderOf(map);
  const remote = remoteSourceOf(map);
  if (folder !== undefined) noteUnknownKeys(options, ["type", "device", "o"], report);
  if (driver !== undefined && driver.value !== "local")
    report.refuse(
      driver.at,
      "volume drivers are not supported: mount the storage on the node, and use its path",
    );
  else if (remote !== undefined && options !== undefined) checkRemoteSource(remote, options, report);
  else if (folder?.value === "") report.refuse(folder.at, "device must be the path of a directory");
  else if (
    folder === undefined &&
    options !== undefined &&
    (options.kind !== "map" || options.entries.size > 0)
  )
    report.refuse(
      options.at,
      "volume options are supported only with type nfs, nfs4 or cifs, or with o: bind: mount other storage on the node, and use its path",
    );
}

/** Returns the distinct named volumes that a service mounts. */
export function namedVolumesIn(service: Tree): readonly string[] {
  return [...new Set(volumesOf(service).map(([name]) => name))];
}

/** Returns the named volumes that a service mounts, each with its source position. */
export function volumesOf(service: Tree | undefined): readonly (readonly [name: string, from: Tree])[] {
  const volumes = memberOf(service, "volumes");
  if (volumes?.kind !== "list") return [];
  return volumes.items.flatMap((item): readonly (readonly [string, Tree])[] => {
    const source =
      item.kind === "map"
        ? textOf(memberOf(item, "type")) === "volume"
          ? (textOf(memberOf(item, "source")) ?? "")
          : ""
        : (/^([^:]+):./.exec(textOf(item) ?? "")?.[1] ?? "");
    return source === "" || isPath(source) ? [] : [[source, item]];
  });
}
