/** Finds the places with persistent files that no snapshot contains, and words them as problems. No I/O. */
import { addBackupCommand } from "../../format/backup-advice.ts";
import { problemLimits, type ProgramProblem } from "../../model/problems/reported-problems.ts";
import type { StoreKey } from "../../model/storage/store.ts";
import { dataBindsOf, ownVolumeMount } from "../../model/storage/replica-data.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import { deploymentsOf, volumesOf } from "../../model/storage/volumes.ts";
import type { DeploymentView } from "../../model/views.ts";

/** `name` is the deployment. `entry` is the entry of `except` that excludes the place. */
export type OmittedPlace = { readonly name: string; readonly entry: string } & (
  | { readonly kind: "external"; readonly volume: string; readonly storage: "network" | "csi" }
  | { readonly kind: "bind"; readonly target: string; readonly source: string }
  | { readonly kind: "unnamed"; readonly target: string }
);

/** A comma would end the entry, so the entry names the directory above a name with a comma. */
const entryOf = (name: string, path: string): string => `${name}:${path.replace(/[^/]*,.*/s, "")}`;

export function omittedPlacesOf({
  spec,
  unnamedData = [],
}: Pick<DeploymentView, "spec" | "unnamedData">): readonly OmittedPlace[] {
  const { name, template } = spec;
  const external = volumesOf(spec).flatMap(({ storage, volume }): OmittedPlace[] =>
    storage === "network" || storage === "csi"
      ? [{ kind: "external", name, volume, storage, entry: `volume:${volume}` }]
      : [],
  );
  const binds = dataBindsOf(template).map(({ source, target }): OmittedPlace => ({
    kind: "bind",
    name,
    target,
    source,
    entry: entryOf(name, target),
  }));
  const written = unnamedData.map((target): OmittedPlace => ({
    kind: "unnamed",
    name,
    target,
    entry: entryOf(name, target),
  }));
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

function remedyOf(place: OmittedPlace): string {
  if (place.kind === "external") return "back it up in its storage system, and exclude it";
  return place.kind === "bind"
    ? "move the files to a named volume, or exclude them"
    : `mount the perReplica volume ${ownVolumeMount(place.target).volume} there (in Compose, volumes: [${place.target}]), which keeps the files, or exclude them`;
}

/** A new `except` replaces the old one, so the suggested command repeats the present entries. */
export function omissionProblem(
  addOn: StoreKey,
  place: OmittedPlace,
  except: readonly string[],
): ProgramProblem {
  const remedy = remedyOf(place);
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
