/** Fits an undo to the way in which the volumes are stored now, because an undo converts no volume. */
import type { MusterClient } from "../../client/muster-client.ts";
import { allKnown, isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { volumeOfHolderName } from "../../model/storage/guest-volume.ts";
import { guestConflict } from "../../model/storage/guest.ts";
import { withHeldVolumes } from "../../model/storage/held-mounts.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import {
  findUsers,
  isSharedVolume,
  keptVolumesOf,
  mountedSharedVolumesOf,
  ownVolumesOf,
  type VolumeUse,
} from "../../model/storage/volumes.ts";
import type { DeploymentView, VolumeView } from "../../model/views.ts";
import { volumeStorageOf, withSettings } from "./before.ts";
import type { ChangedDeployment } from "./stored.ts";
import { blocked, restoredSpec, type Decision } from "./undo-steps.ts";

export interface Decided extends ChangedDeployment {
  readonly view: DeploymentView | undefined;
  readonly decision: Decision;
}

interface Present {
  readonly namespace: string;
  readonly listed: readonly ListedDeployment[];
  /** The volumes on the nodes that respond. */
  readonly stored: readonly VolumeView[];
  /** The shared volumes whose pruned holders the undo can create again. */
  readonly returning: readonly string[];
}

/** Throws ProblemError if a replicated volume does not respond. */
export async function withPresentVolumes(
  client: MusterClient,
  namespace: string,
  all: readonly Decided[],
): Promise<readonly Decided[]> {
  if (all.every((one) => regainedVolumesOf(one).length === 0)) return all;
  const [listed, { nodes }] = await Promise.all([client.deployments(namespace), client.allVolumes()]);
  const present: Present = {
    namespace,
    listed,
    stored: nodes.flatMap(({ volumes }) => volumes).filter((one) => one.namespace === namespace),
    returning: all.flatMap((one) => (recreatedSpec(namespace, one) && volumeOfHolderName(one.name)) ?? []),
  };
  return all.map((one) => ({ ...one, decision: fitted(one, present) ?? one.decision }));
}

/** Returns the spec with which the undo creates a pruned deployment again. */
export function recreatedSpec(
  namespace: string,
  { name, before, view, decision }: Decided,
): DeploymentSpec | undefined {
  const template = decision.template ?? before?.pruned;
  if (view !== undefined || template === undefined || decision.text === undefined) return undefined;
  return withSettings({ namespace, name, replicas: 0, template }, before?.settings ?? {});
}

/** Returns the spec that the undo declares last, if any. After a rollback, its template is still the current one. */
export function specsAfter(namespace: string, one: Decided): readonly DeploymentSpec[] {
  return [
    one.view ? restoredSpec(one.view.spec, one.decision) : (recreatedSpec(namespace, one) ?? []),
  ].flat();
}

/** Returns the volumes that the deployment had and lacks now, each with the storage that it had. */
function regainedVolumesOf({ before, view }: Decided): readonly (readonly [string, string])[] {
  const mounted = view === undefined ? {} : volumeStorageOf(view.spec);
  return Object.entries(before?.volumes ?? {}).filter(([volume]) => !(volume in mounted));
}

/** Returns undefined if the decision stands. */
function fitted(one: Decided, present: Present): Decision | undefined {
  const regained = regainedVolumesOf(one);
  if (regained.length === 0) return undefined;
  const held = volumeOfHolderName(one.name);
  if (held !== undefined)
    return sharedStorageOf(held, present) === "plain"
      ? { kept: "stays a plain volume, because an undo changes no volume" }
      : undefined;
  const spec = recreatedSpec(present.namespace, one);
  if (spec !== undefined) return fittedRecreation(spec, one.decision, present);
  if (one.decision.version === undefined) return undefined;
  // A cohort converts the mounts of its earlier versions only for the volumes that it still mounts.
  const [moved] =
    regained.find(([volume, storage]) => {
      const now = sharedStorageOf(volume, present);
      if (storage === "shared") return now !== "plain" && now !== undefined;
      return storage === "from" && (now === "plain" || now === "copies");
    }) ?? [];
  return moved === undefined
    ? undefined
    : blocked(`keeps its new version, because the storage of its volume ${moved} has changed`);
}

function fittedRecreation(earlier: DeploymentSpec, decision: Decision, present: Present): Decision {
  const refusal = (why: string): Decision => blocked(`is not created again, because ${why}`);
  const moved = keptVolumesOf(earlier).find((use) => isOutOfReach(use, present));
  if (moved !== undefined) return refusal(`the storage of its volume ${moved.volume} has changed`);
  const replicated = mountedSharedVolumesOf(earlier).filter(
    (one) => sharedStorageOf(one, present) === "replicated",
  );
  const before = mountedSharedVolumesOf(earlier, "replicated");
  if (replicated.join() === before.join()) return decision;
  const spec = withHeldVolumes(earlier, new Set(replicated));
  const conflict = guestConflict(spec);
  if (conflict !== undefined) return refusal(`it ${conflict}`);
  // Only an apply derives the placement of replicated volumes from their users.
  const holders = replicated.flatMap((volume) => holderOf(volume, present) ?? []);
  const leading = new Set(holders.map(({ name, holder }) => holder?.beside ?? volumeOfHolderName(name)));
  const isPlaced = ({ place }: DeploymentSpec): boolean =>
    (spec.place?.on ?? []).every((constraint) => place?.on?.includes(constraint));
  if (leading.size > 1 || !holders.every(isPlaced))
    return refusal(`the copies of ${replicated.join(" and ")} may be on machines where it cannot run`);
  return {
    ...decision,
    text: `${decision.text}, and mounts its shared volumes as they are stored now`,
    template: spec.template,
  };
}

/** Returns whether the mount would find no data, while data of that name is stored in another way. */
function isOutOfReach({ name, volume, stores, storage }: VolumeUse, present: Present): boolean {
  const { namespace, listed, stored } = present;
  if (name === undefined) {
    const now = sharedStorageOf(volume, present);
    return now === "copies" || (now === undefined && storage === "replicated");
  }
  if (!stores)
    return findUsers({ namespace, name }, listed, { role: "stores", storage: "plain" }).users.length > 0;
  const named = stored.filter((one) => one.volume === volume);
  return named.some(isSharedVolume) && !stored.some((one) => one.name === name);
}

/**
 * Returns where the data of a shared volume is, or undefined if none is found. `copies` stands for copies that no
 * shared mount reaches: those of a deleted volume, or of a deployment that has taken the volume as its own.
 */
function sharedStorageOf(volume: string, present: Present): "plain" | "replicated" | "copies" | undefined {
  const { namespace, listed, stored, returning } = present;
  const named = stored.filter((one) => one.volume === volume);
  const isPlain = named.some(({ name }) => name === undefined);
  const hasCopies = named.some((one) => one.copy !== undefined && isSharedVolume(one));
  // A conversion that has made no copy may never succeed, as when the data does not fit.
  if (holderOf(volume, present) !== undefined) return isPlain && !hasCopies ? "plain" : "replicated";
  const { users } = findUsers({ namespace, volume }, listed, { role: "stores", storage: "plain" });
  if (isPlain || users.length > 0) return "plain";
  if (returning.includes(volume)) return "replicated";
  const isTaken = listed
    .filter(isKnown)
    .some(({ spec }) =>
      ownVolumesOf(spec).some((use) => use.volume === volume && use.storage === "replicated"),
    );
  return isTaken || named.some(({ copy }) => copy !== undefined) ? "copies" : undefined;
}

function holderOf(volume: string, { namespace, listed }: Present): DeploymentSpec | undefined {
  const { users, unknown } = findUsers({ namespace, volume }, listed, {
    role: "stores",
    storage: "replicated",
  });
  allKnown(unknown.filter(isHolder), "the undo cannot be planned");
  return users[0]?.spec;
}
