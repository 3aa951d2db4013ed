/** The changes of shared volumes that `apply` refuses, because a deployment would lose access to its data. */
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { removeVolumeCommand } from "../../model/problems/advice-text.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { holderNameOf, volumeOfHolderName } from "../../model/storage/guest-volume.ts";
import { guestConflict } from "../../model/storage/guest.ts";
import type { VolumeView } from "../../model/views.ts";
import type { Key } from "../declared.ts";
import { isSharedVolume, mountedSharedVolumesOf, ownVolumesOf } from "../../model/storage/volumes.ts";

/** The state of a namespace in the files and in the fleet. */
export interface NamespaceState {
  readonly namespace: string;
  readonly declared: readonly DeploymentSpec[];
  /** The active deployments and holders, without one-off runs. */
  readonly before: readonly DeploymentSpec[];
  /** The part of `before` that the apply neither writes nor prunes. */
  readonly outside: readonly DeploymentSpec[];
  /** The name of the field `copies` in the user's files. */
  readonly copiesKey: string;
  /** Returns the volumes of this name on the nodes' disks. The first call asks every node. */
  readonly stored: (volume: string) => Promise<readonly VolumeView[]>;
}

export function conflict(message: string, next: string): ProblemError {
  return new ProblemError({ code: "conflict", message, next });
}

export function ownNamesOf(spec: DeploymentSpec): readonly string[] {
  return ownVolumesOf(spec).map(({ volume }) => volume);
}

/** `specs` has one namespace. Callers refuse a conversion or a deletion while any spec of it is unknown. */
export function usersOf(
  volume: string,
  specs: readonly DeploymentSpec[],
  storage?: "plain" | "replicated",
): readonly DeploymentSpec[] {
  return specs.filter((spec) => mountedSharedVolumesOf(spec, storage).includes(volume));
}

/** Refuses a deployment and a volume that would overwrite each other. */
export function refuseTakenNames({ namespace, declared, before }: NamespaceState): void {
  for (const spec of declared) {
    const volume = volumeOfHolderName(spec.name);
    if (volume === undefined) continue;
    const same = [...declared, ...before].filter((one) => one !== spec && one.name === spec.name);
    if (same.some(({ holder }) => (holder === undefined) !== (spec.holder === undefined)))
      throw conflict(
        `the deployment "${spec.name}" in ${namespace} has the name that Muster needs for the replicated volume ${volume}`,
        "rename the deployment or the volume",
      );
    if (spec.holder !== undefined && same.some((one) => declared.includes(one)))
      throw conflict(`the volume ${namespace}/${volume} is declared twice`, "remove one of the declarations");
  }
}

/** Refuses a conversion while a deployment outside the files mounts the volume in its present form. */
export function refuseUsersLeftBehind(
  { namespace, outside }: NamespaceState,
  volume: string,
  to: "plain" | "replicated",
): void {
  const names = usersOf(volume, outside, to === "plain" ? "replicated" : "plain")
    .map(({ name }) => name)
    .join(", ");
  if (names !== "")
    throw conflict(
      `the volume ${namespace}/${volume} cannot become a ${to} volume, because this apply leaves out some of its users: ${names}`,
      `apply the volume and all its users together, and prune the users that you no longer need; or delete ${names} first, which keeps the data, and apply each again afterwards`,
    );
}

function stepsToShare({ copiesKey }: NamespaceState, owner: string): string {
  return `to keep the data, apply twice, and wait after each: first with ${owner} mounting the volume as a shared one and no ${copiesKey} on either, then with ${copiesKey}: 2 on the volume`;
}

/** Returns the error for a deployment's own volume that takes the place of a shared replicated volume. */
export function sharedDataError(copiesKey: string, { namespace, name }: Key, volume: string): ProblemError {
  return conflict(
    `${namespace}/${name} would start with an empty volume ${volume}, because the data is in the shared replicated volume ${volume}`,
    `to keep the data, apply twice, and wait after each: first with ${copiesKey}: 1 on the volume and ${name} mounting it as a shared one, then with ${copiesKey}: 2 on ${name} alone; to start empty, give the volume another name`,
  );
}

/** Checks a deployment whose shared mounts already have their stored form. */
export function refuseMounts(state: NamespaceState, spec: DeploymentSpec): void {
  const name = `${state.namespace}/${spec.name}`;
  const reason = guestConflict(spec);
  if (reason !== undefined) throw conflict(`${name} ${reason}`, "change the deployment, then apply again");
  const before = state.before.find((one) => one.name === spec.name);
  if (before === undefined) return;
  const nowShared = ownNamesOf(before).find((one) => usersOf(one, [spec], "replicated").length > 0);
  if (nowShared !== undefined)
    throw conflict(
      `${name} has its own volume ${nowShared}, whose data would not be in the shared replicated volume ${nowShared}`,
      state.before.some((one) => one.name === holderNameOf(nowShared))
        ? `save the files with muster cp, delete ${name}, apply again, and copy the files back`
        : stepsToShare(state, spec.name),
    );
  const nowOwn = ownNamesOf(spec).find((one) => usersOf(one, [before], "replicated").length > 0);
  if (nowOwn !== undefined) throw sharedDataError(state.copiesKey, spec, nowOwn);
}

/** Refuses a new, empty replicated volume if a deleted or renamed deployment has data under that name. */
export async function refuseEmptyStart(state: NamespaceState, volume: string): Promise<void> {
  const { namespace, declared, before, outside } = state;
  if (usersOf(volume, before).length > 0) return;
  const stored = await state.stored(volume);
  if (stored.some(isSharedVolume)) return;
  const ownersIn = (specs: readonly DeploymentSpec[]): readonly string[] =>
    specs.filter((spec) => ownNamesOf(spec).includes(volume)).map(({ name }) => name);
  // A deployment of the same application that the files leave out may have been renamed.
  const { application } = declared.find(({ name }) => name === holderNameOf(volume)) ?? {};
  const unrelated = outside.filter((spec) => application === undefined || spec.application !== application);
  const staying = ownersIn([...declared, ...unrelated]);
  // The specs also cover the volumes on nodes that are down.
  const owner = [...ownersIn(before), ...stored.flatMap(({ name }) => name ?? [])].find(
    (name) => !staying.includes(name),
  );
  if (owner !== undefined)
    throw conflict(
      `the volume ${namespace}/${volume} would start empty, because the data of that name belongs to the deployment ${owner}`,
      `${stepsToShare(state, owner)}; to start empty, give the volume another name, or delete ${owner} and run ${removeVolumeCommand({ namespace, name: owner }, volume)} on its machines`,
    );
}
