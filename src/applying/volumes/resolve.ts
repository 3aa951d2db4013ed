/**
 * The step that fits the declarations to the shared replicated volumes of the files and of the fleet. The step
 * rewrites the users' mounts, completes the holders' specs, and decides on conversions. Nothing is written.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { readAll } from "../../client/queries/known-views.ts";
import { deploymentsIn, type Declaration } from "../../model/deployment/declaration.ts";
import { allKnown, isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { otherFieldChanges } from "../../model/deployment/spec-changes.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { allVolumeMountsOf } from "../../model/deployment/template.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { holderNameOf, volumeOfHolderName } from "../../model/storage/guest-volume.ts";
import { sharedVolumeNamesOf, withHeldVolumes } from "../../model/storage/held-mounts.ts";
import { exportingHolderSpec, heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { VolumesView } from "../../model/views.ts";
import type { FileMessage } from "../../kubernetes/files/file-object.ts";
import { declaredNamespaces, type Declared } from "../declared.ts";
import type { ApplyOptions } from "../kind.ts";
import { connectedVolumes, placedHolders } from "../../manifest/volume-groups.ts";
import {
  conflict,
  refuseEmptyStart,
  refuseMounts,
  refuseTakenNames,
  refuseUsersLeftBehind,
  usersOf,
  type NamespaceState,
} from "./refusals.ts";
import { ownVolumeMessages, stillMountedMessage } from "./messages.ts";

interface State extends NamespaceState {
  /** The application's deployments and holders that the files no longer declare. */
  readonly orphans: readonly DeploymentSpec[];
  /** The deployments whose leaders do not respond. */
  readonly unknown: readonly ListedDeployment[];
  /** The volumes that a Compose file defines, with or without copies. */
  readonly defined: readonly string[];
}

/** Throws ProblemError if a deployment would lose access to its data. */
export async function resolveVolumes(
  client: MusterClient,
  declared: Declared,
  { prune, onMessages }: Pick<ApplyOptions, "prune" | "onMessages">,
): Promise<Declared> {
  if (declared.areVolumesResolved === true) return declared;
  const specs = deploymentsIn(declared.declarations);
  const concerned = specs.filter(
    ({ name, template }) => allVolumeMountsOf(template).length > 0 || volumeOfHolderName(name) !== undefined,
  );
  const namespaces = new Set([
    ...concerned.map(({ namespace }) => namespace),
    ...declaredNamespaces(declared),
  ]);
  let listing: Promise<VolumesView> | undefined;
  const readVolumes = (): Promise<VolumesView> => (listing ??= client.allVolumes());
  const results: Resolution[] = [];
  for (const namespace of namespaces) {
    const read = () => client.deployments(namespace);
    const isSharing = specs.some((spec) => spec.holder !== undefined || sharedVolumeNamesOf(spec).length > 0);
    const listed = await (isSharing ? readAll(read) : read());
    results.push(await resolveNamespace(stateOf(declared, namespace, listed, { prune, readVolumes })));
  }
  const messages = results.flatMap((result) => result.messages);
  if (messages.length > 0) await onMessages?.(messages);
  const rewritten = new Map(results.flatMap((result) => [...result.rewritten]));
  return {
    ...declared,
    areVolumesResolved: true,
    kept: [...(declared.kept ?? []), ...results.flatMap(({ kept }) => kept)],
    declarations: [
      ...results.flatMap(({ holders }) => holders).map((spec): Declaration => ({ kind: "deployment", spec })),
      ...declared.declarations.flatMap((one): readonly Declaration[] => {
        if (one.kind !== "deployment") return [one];
        return one.spec.holder === undefined ? [{ ...one, spec: rewritten.get(one.spec) ?? one.spec }] : [];
      }),
    ],
  };
}

function stateOf(
  { declarations, composed, kept = [], fullyDeclared, composeVolumes = composed?.volumes ?? [] }: Declared,
  namespace: string,
  listed: readonly ListedDeployment[],
  {
    prune,
    readVolumes,
  }: { readonly prune: boolean | undefined; readonly readVolumes: () => Promise<VolumesView> },
): State {
  const declared = deploymentsIn(declarations).filter((spec) => spec.namespace === namespace);
  const active = listed.filter(({ status }) => status === "active");
  const before = active
    .filter(isKnown)
    .map(({ spec }) => spec)
    .filter(({ template }) => template.oneOff === undefined);
  const names = new Set(declared.map(({ name }) => name));
  const undeclared = before.filter(({ name }) => !names.has(name));
  const keptNames = new Set([...kept, ...(composed?.off ?? [])].map(deploymentName));
  const orphans = undeclared.filter(
    (spec) =>
      fullyDeclared?.has(`${namespace}/${spec.application}`) === true && !keptNames.has(deploymentName(spec)),
  );
  const defined = composeVolumes.filter((key) => key.namespace === namespace).map(({ name }) => name);
  return {
    namespace,
    declared,
    before,
    orphans,
    defined,
    outside: undeclared.filter((spec) => prune !== true || !orphans.includes(spec)),
    unknown: active.filter((one) => !isKnown(one)),
    copiesKey: defined.length > 0 ? "x-muster-copies" : "copies",
    stored: async (volume) =>
      (await readVolumes()).nodes
        .flatMap(({ volumes }) => volumes)
        .filter((one) => one.namespace === namespace && one.volume === volume),
  };
}

interface Resolution {
  /** The holders to write, including those outside the files whose users change. */
  readonly holders: readonly DeploymentSpec[];
  readonly rewritten: ReadonlyMap<DeploymentSpec, DeploymentSpec>;
  /** The holders that must not be pruned. */
  readonly kept: readonly DeploymentSpec[];
  readonly messages: readonly FileMessage[];
}

async function resolveNamespace(state: State): Promise<Resolution> {
  const { declared, before, outside, orphans, unknown } = state;
  refuseTakenNames(state);
  const named = new Set(declared.flatMap((spec) => heldVolumeOf(spec) ?? sharedVolumeNamesOf(spec)));
  allKnown(
    unknown.filter(({ name }) => named.has(volumeOfHolderName(name) ?? "")),
    "the volume's settings cannot be determined",
  );
  const present = holdersByVolume(before);
  const wanted = new Map<string, DeploymentSpec>();
  for (const volume of named) {
    const spec = await wantedHolder(state, volume, present.get(volume));
    if (spec !== undefined) wanted.set(volume, spec);
  }
  const lasting = [...declared, ...outside.filter((spec) => !orphans.includes(spec))].filter(isUser);
  const others = [...present].filter(([volume]) => !wanted.has(volume));
  const stillMounted = others.filter(
    ([volume, spec]) => isReplicated(spec) && orphans.includes(spec) && usersOf(volume, lasting).length > 0,
  );
  const remaining = [...wanted, ...stillMounted, ...others.filter(([, spec]) => outside.includes(spec))];
  const replicated = new Map(remaining.filter(([, spec]) => isReplicated(spec)));
  const volumes = new Set(replicated.keys());
  const rewritten = new Map(declared.filter(isUser).map((spec) => [spec, withHeldVolumes(spec, volumes)]));
  for (const spec of rewritten.values()) refuseMounts(state, spec);
  for (const volume of volumes) if (!present.has(volume)) await refuseEmptyStart(state, volume);
  const affected = affectedVolumes(state);
  const placed = placedHolders(
    new Map([...replicated].filter(([volume]) => affected.has(volume))),
    [...rewritten.values(), ...outside.filter(isUser)],
    before,
  );
  const exporting = [...wanted.values()].filter((spec) => !isReplicated(spec));
  const changed = placed.filter((spec) => {
    const old = before.find(({ name }) => name === spec.name);
    return old === undefined || otherFieldChanges(old, spec).length > 0;
  });
  if (changed.length + exporting.length > 0)
    allKnown(unknown, "Muster cannot determine which volumes it mounts");
  return {
    holders: [
      ...exporting,
      ...placed.filter((spec) => changed.includes(spec) || wanted.has(heldVolumeOf(spec) ?? "")),
    ],
    rewritten,
    // An exporting holder deletes itself.
    kept: [...stillMounted, ...others.filter(([, spec]) => !isReplicated(spec))].map(([, spec]) => spec),
    messages: [
      ...stillMounted.map(([volume]) =>
        stillMountedMessage(state.namespace, volume, usersOf(volume, lasting)),
      ),
      ...[...rewritten.values()].flatMap((spec) => ownVolumeMessages(spec, volumes)),
    ],
  };
}

/** Returns the holder that the files ask for, or undefined if they leave the volume as it is. */
async function wantedHolder(
  state: State,
  volume: string,
  present: DeploymentSpec | undefined,
): Promise<DeploymentSpec | undefined> {
  const { namespace, declared, defined, copiesKey } = state;
  const spec = holdersByVolume(declared).get(volume);
  if (isReplicated(spec)) {
    if (!isReplicated(present)) refuseUsersLeftBehind(state, volume, "replicated");
    return spec;
  }
  if (present === undefined) {
    if (!(await hasOnlyCopies(state, volume))) return undefined;
    if (spec === undefined)
      throw conflict(
        `the data of the volume ${namespace}/${volume} is in the copies of a deleted replicated volume`,
        `declare the volume with ${copiesKey}: 2 to use the copies again, or with ${copiesKey}: 1 to turn them into a plain volume; to start empty, give the volume another name`,
      );
    refuseUsersLeftBehind(state, volume, "plain");
    return spec;
  }
  const { application, place } = present;
  const isKeyRemoved =
    application !== undefined &&
    defined.includes(volume) &&
    usersOf(volume, declared).some((user) => user.application === application);
  if (!isReplicated(present) || (spec === undefined && !isKeyRemoved)) return undefined;
  if (spec !== undefined && spec.application !== application)
    throw conflict(
      `the volume ${namespace}/${volume} belongs to ${application === undefined ? "a manifest without an application" : `the application ${application}`}, so these files cannot remove its second copy`,
      `remove ${copiesKey}: 1 to use the volume as it is, or make the change in the files that declared the volume`,
    );
  refuseUsersLeftBehind(state, volume, "plain");
  return exportingHolderSpec(volume, { namespace, ...omitUndefined({ application, place }) });
}

/** Returns whether the volume's data is in the copies of a deleted holder. */
async function hasOnlyCopies({ before, stored }: State, volume: string): Promise<boolean> {
  if (usersOf(volume, before, "plain").length > 0) return false;
  const owners = (await stored(volume)).map(({ name }) => name);
  return owners.includes(holderNameOf(volume)) && !owners.includes(undefined);
}

/** Returns the volumes whose groups the apply can change. */
function affectedVolumes({ declared, before, outside }: State): ReadonlySet<string> {
  const linkOf = (spec: DeploymentSpec): readonly string[] =>
    [heldVolumeOf(spec), spec.holder?.beside, ...sharedVolumeNamesOf(spec)].filter(
      (one) => one !== undefined,
    );
  const all = [...declared, ...before];
  return connectedVolumes(all.filter((spec) => !outside.includes(spec)).flatMap(linkOf), all.map(linkOf));
}

function holdersByVolume(specs: readonly DeploymentSpec[]): ReadonlyMap<string, DeploymentSpec> {
  return new Map(
    specs.flatMap((spec) => {
      const volume = heldVolumeOf(spec);
      return volume === undefined ? [] : [[volume, spec] as const];
    }),
  );
}

function isReplicated(holder: DeploymentSpec | undefined): boolean {
  return holder?.template.copies !== undefined;
}

function isUser({ holder }: DeploymentSpec): boolean {
  return holder === undefined;
}
