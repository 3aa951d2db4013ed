/** The names that Docker gives to a project's volumes. */
import type { Project } from "../files/project.ts";
import { expectFlag } from "../files/expect.ts";
import { Report } from "../files/report.ts";
import { memberOf, textOf, type Tree } from "../files/tree.ts";
import { boundFolderOf } from "./bound-volumes.ts";
import { volumeNameOf } from "./mount-lists.ts";
import { remoteSourceOf } from "./remote-volumes.ts";

export interface NamedVolume {
  /** The key in the top-level `volumes`. */
  readonly key: string;
  readonly dockerName: string;
  /** Muster's name. */
  readonly volume: string;
}

/** Returns the top-level volumes whose files Docker stores, which excludes bind mounts and network volumes. */
export function namedVolumesOf({ name: project, tree }: Project): readonly NamedVolume[] {
  const section = memberOf(tree, "volumes");
  return [...(section?.kind === "map" ? section.entries : [])]
    .filter(([, { value }]) => (boundFolderOf(value) ?? remoteSourceOf(value)) === undefined)
    .map(([key, { value }]) => ({
      key,
      dockerName:
        textOf(memberOf(value, "name")) ||
        textOf(memberOf(memberOf(value, "external"), "name")) ||
        (isExternal(value) ? key : `${project}_${key}`),
      volume: volumeNameOf(key),
    }));
}

export function isExternal(volume: Tree | undefined): boolean {
  const external = memberOf(volume, "external");
  return external?.kind === "map" || expectFlag(external, new Report()) === true;
}
