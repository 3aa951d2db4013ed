/** Finds the places with persistent files that no snapshot contains, and words them as problems. No I/O. */
import { addBackupCommand } from "../../format/backup-advice.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { problemLimits, type ProgramProblem } from "../../model/problems/reported-problems.ts";
import type { StoreKey } from "../../model/storage/store.ts";
import type { UnnamedDataHolder } from "../../model/storage/unnamed-data.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import { deploymentsOf, volumesOf } from "../../model/storage/volumes.ts";
import type { DeploymentView } from "../../model/views.ts";

/** `name` is the deployment. `entry` is the entry of `except` that excludes the place. */
export type OmittedPlace = { readonly name: string; readonly entry: string } & (
  | { readonly kind: "external"; readonly volume: string }
  | { readonly kind: "bind"; readonly target: string; readonly source: string }
  | { readonly kind: "unnamed"; readonly target: string }
);

/** The host paths that hold devices, sockets, the kernel's state or the time zone. */
const systemPath =
  /^\/(dev|proc|sys|(var\/)?run(?!\/media\/)|lib\/modules|tmp\/\.X11-unix|etc\/(localtime|timezone))(\/|$)|\.sock(et)?$/;

/** A comma would end the entry, so the entry names the directory above a name with a comma. */
const entryOf = (name: string, path: string): string => `${name}:${path.replace(/[^/]*,.*/s, "")}`;

/** `unnamed` may have the replicas of other deployments of the namespace. */
export function omittedPlacesOf(
  spec: DeploymentSpec,
  unnamed: readonly UnnamedDataHolder[] = [],
): readonly OmittedPlace[] {
  const { name, template } = spec;
  const external = volumesOf(spec).flatMap(({ storage, volume }): OmittedPlace[] =>
    storage === "network" || storage === "csi"
      ? [{ kind: "external", name, volume, entry: `volume:${volume}` }]
      : [],
  );
  const binds = [...template.initContainers, ...template.containers]
    .flatMap(({ mounts }) => mounts)
    .flatMap((mount): OmittedPlace[] =>
      mount.kind === "bind" && !mount.readOnly && !systemPath.test(mount.source)
        ? [
            {
              kind: "bind",
              name,
              target: mount.target,
              source: mount.source,
              entry: entryOf(name, mount.target),
            },
          ]
        : [],
    );
  const written = unnamed
    .flatMap((one) => (one.name === name ? (one.unnamedData ?? []) : []))
    .map((target): OmittedPlace => ({ kind: "unnamed", name, target, entry: entryOf(name, target) }));
  return [...new Map([...external, ...binds, ...written].map((one) => [JSON.stringify(one), one])).values()];
}

/** Returns the deployments whose places a command on `data` names. The name of a Compose service may stand for its shared volume. */
export function namedOrMounting(data: DataRef, views: readonly DeploymentView[]): readonly DeploymentView[] {
  return data.name === undefined
    ? deploymentsOf(data, views, { role: "mounts" })
    : views.filter(({ name }) => name === data.name);
}

/** An entry with a directory also excludes the paths below it. */
export function isExcluded({ entry, kind }: OmittedPlace, except: readonly string[]): boolean {
  return except.some(
    (one) => one === entry || (kind !== "external" && entry.startsWith(one.replace(/\/*$/, "/"))),
  );
}

export function formatPlace(place: OmittedPlace): string {
  if (place.kind === "external") return `the network or CSI volume ${place.volume} of ${place.name}`;
  return place.kind === "bind"
    ? `the host path ${place.source}, which ${place.name} mounts at ${place.target}`
    : `the files of ${place.name} in ${place.target}, where its image declares a VOLUME`;
}

/** A new `except` replaces the old one, so the suggested command repeats the present entries. */
export function omissionProblem(
  addOn: StoreKey,
  place: OmittedPlace,
  except: readonly string[],
): ProgramProblem {
  const remedy =
    place.kind === "external"
      ? "back it up in its storage system, and exclude it"
      : "move the files to a named volume, or exclude them";
  const exact = `${remedy}: ${addBackupCommand(addOn, [`except=${[...except, place.entry].join(",")}`])}`;
  return {
    id:
      place.kind === "external"
        ? `external ${place.name} ${place.volume}`
        : `omitted ${place.name} ${place.target}`,
    message: `no backup contains ${formatPlace(place)}`,
    next: exact.length <= problemLimits.next ? exact : `${remedy}: add ${place.entry} to the list in except=`,
  };
}
