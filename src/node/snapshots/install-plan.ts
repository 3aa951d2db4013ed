/** Decides which volumes and slots get a snapshot's data, when no live node has the target's data. */
import * as v from "valibot";
import type { DeploymentKey } from "../../api/deployments.ts";
import { defined } from "../../model/assert.ts";
import { keepsOwnData, sharedVolumesOf } from "../../model/deployment/template.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { OwnedVolume } from "../../ports/volume-copier.ts";
import { countSchema, idSchema } from "../../wire/schemas/scalars.ts";
import type { Data } from "./steps.ts";

const slotsSchema = v.object({ namespace: v.string(), name: v.string(), slots: v.array(countSchema) });

/** The stored record of a committed installation. */
export const installationSchema = v.object({
  /** The name under which the copier has the volumes. */
  id: v.string(),
  /** Later than all of the directory's entries for the data. */
  atMs: countSchema,
  volumes: v.array(
    v.object({
      owner: v.object({ deployment: idSchema, namespace: v.string(), name: v.exactOptional(v.string()) }),
      volume: v.string(),
    }),
  ),
  /** The deployment whose own volumes are among `volumes`. */
  owner: v.exactOptional(slotsSchema),
  /** The deployments that have only shared volumes. */
  sharers: v.array(slotsSchema),
  lost: v.array(idSchema),
  /** The lost nodes that were down. The others have an unusable copy. */
  down: v.array(idSchema),
  by: v.exactOptional(v.string()),
});

export type Installation = v.InferOutput<typeof installationSchema>;
export type DeploymentSlots = v.InferOutput<typeof slotsSchema>;

/** Returns the volumes to install, by their names in the draft. */
export function volumesToInstall({ volumes, slot, users, intact }: Data): ReadonlyMap<string, OwnedVolume> {
  // A first start imports a replica's own volumes in preference to an old copy on the same node.
  const view =
    slot &&
    defined(
      users.find(({ id }) => id === slot.deployment),
      "the volumes' deployment",
    );
  const own = view && { deployment: view.id, ...keyOf(view) };
  const missing = [...volumes].filter(([name]) => intact?.volumes.includes(name) !== true);
  return new Map(missing.map(([name, { owner, volume }]) => [name, { owner: own ?? owner, volume }]));
}

/** `missing` has the shared volumes that no node has, as `NAMESPACE/NAME`. */
export function slotsToBind(data: Data, missing: readonly string[]): Pick<Installation, "owner" | "sharers"> {
  const owners = [...volumesToInstall(data).values()].map(({ owner }) => owner);
  const name = owners.find((owner) => owner.name !== undefined)?.name;
  const restored = [...data.volumes.values()].flatMap(({ owner, volume }) =>
    owner.name === undefined ? `${owner.namespace}/${volume}` : [],
  );
  // A deployment with other missing volumes keeps waiting, because it would create them empty.
  const lacksOthers = ({ spec }: DeploymentView): boolean =>
    keepsOwnData(spec.template) ||
    sharedVolumesOf(spec).some((volume) => missing.includes(volume) && !restored.includes(volume));
  const sharers = owners.every((owner) => owner.name !== undefined)
    ? []
    : data.users.filter((view) => view.homes !== undefined && !lacksOthers(view));
  return {
    ...(name !== undefined && { owner: { namespace: data.ref.namespace, name, slots: ownerSlots(data) } }),
    sharers: sharers.map((view) => ({
      ...keyOf(view),
      slots: view.homes?.map(({ replica }) => replica) ?? [],
    })),
  };
}

/** Returns the named replica, and those that used the same directories on the same node. */
export function ownerSlots({ ref, slot, volumes, users }: Data): number[] {
  const { replica = 0 } = ref;
  if (slot !== undefined || volumes.entries().some(([name, { volume }]) => name !== volume)) return [replica];
  const { homes = [], spec } = users.find(({ name }) => name === ref.name) ?? {};
  // These replicas never share a node, although a restored fleet records the same unknown node for all.
  if (isEverywhere(spec?.place)) return [replica];
  const node = homes.find((home) => home.replica === replica)?.node;
  return [...new Set([replica, ...homes.flatMap((home) => (home.node === node ? home.replica : []))])];
}

function keyOf({ namespace, name }: DeploymentView): DeploymentKey {
  return { namespace, name };
}
