/**
 * The annotation that says where the data of a claim, or of a StatefulSet's claim templates, is. A writer stores
 * these facts with the object, so that every later writer computes the same spec.
 */
import * as v from "valibot";
import { heldVolumeNameMax } from "../../model/storage/guest-volume.ts";
import type { Diagnostic, KubernetesObject } from "../object.ts";
import { valueAt } from "../schema/json.ts";
import { digestOf, volumeNameOf } from "../translate/names.ts";

export const claimKind = "PersistentVolumeClaim";
const annotation = "muster/storage";

const requirements = v.exactOptional(
  v.array(v.object({ key: v.string(), operator: v.string(), values: v.exactOptional(v.array(v.string())) })),
);
const hostVolumeSchema = v.object({
  /** The names of the claim and of the PersistentVolume. */
  claim: v.string(),
  name: v.string(),
  path: v.string(),
  /** The type of a `hostPath`, or `local`. */
  type: v.optional(v.string()),
  terms: v.array(v.object({ matchExpressions: requirements, matchFields: requirements })),
});

const bindingSchema = v.object({
  /** Gives the volumes a new name, because the data of a deleted claim may still exist. */
  generation: v.optional(v.number()),
  /** The deployments whose own replicated volumes have the data. Other replicated claims have a holder. */
  owners: v.optional(v.array(v.string())),
  hostVolumes: v.optional(v.array(hostVolumeSchema)),
  /** For a claim that comes from a claim template. */
  member: v.optional(v.object({ set: v.string(), replica: v.number(), volume: v.string() })),
  /** The UID of the StatefulSet that had a pod for the claim while its `whenDeleted` was `Delete`. */
  deletedWith: v.optional(v.string()),
  /** The volume may be older than the claim, and no workload has named the claim yet. */
  isUnused: v.optional(v.literal(true)),
  /** The only data that a deletion may remove (bound-data.ts). Set when a used claim is deleted or loses a workload. */
  identity: v.optional(v.string()),
  deletedAt: v.optional(v.string()),
  /** Only `whenScaled` has set `deletedAt`, so scaling up again cancels the deletion. */
  isScaledDown: v.optional(v.literal(true)),
  /** The data is being copied to the claim's other volume (data-moves.ts), which may therefore be replaced. */
  isMoving: v.optional(v.literal(true)),
  /** The identity of the data that a move has left in the other volume. */
  leftIdentity: v.optional(v.string()),
  /** The reason why the last move failed. */
  moveProblem: v.optional(v.string()),
  isRetained: v.optional(v.literal(true)),
});
const annotationSchema = v.fallback(v.pipe(v.string(), v.parseJson(), bindingSchema), {});

export type Binding = v.InferOutput<typeof bindingSchema>;
export type Member = NonNullable<Binding["member"]>;
export type HostVolume = v.InferOutput<typeof hostVolumeSchema>;

/** A move of a claim's data that can start now. The claim's binding shows its direction. */
export interface DataMove {
  readonly claim: string;
  readonly member: Member;
}

export interface Bindings {
  /** The new bindings, by the ID of a claim or StatefulSet. */
  readonly changed: ReadonlyMap<string, Binding>;
  readonly diagnostics: readonly Diagnostic[];
}

export function bindingOf(object: unknown): Binding {
  return v.parse(annotationSchema, valueAt(object, "metadata", "annotations", annotation));
}

export function withBinding(object: KubernetesObject, binding: Binding): KubernetesObject {
  if (Bun.deepEquals(binding, bindingOf(object))) return object;
  const annotations = {
    ...object.metadata.annotations,
    [annotation]: JSON.stringify(v.parse(bindingSchema, binding)),
  };
  return { ...object, metadata: { ...object.metadata, annotations } };
}

export function withoutDeletion(claim: KubernetesObject): KubernetesObject {
  return withBinding(claim, {
    ...bindingOf(claim),
    identity: undefined,
    deletedAt: undefined,
    isScaledDown: undefined,
  });
}

export function storageClassOf(object: unknown): string {
  const old = valueAt(object, "metadata", "annotations", "volume.beta.kubernetes.io/storage-class");
  return String(old || (valueAt(object, "spec", "storageClassName") ?? ""));
}

/** Returns the name of the volume of a claim or claim template. */
export function volumeOf(name: string, { generation }: Binding): string {
  return volumeNameOf(generation === undefined ? name : `${name}_${generation}`);
}

/** Returns the name that a volume has as a shared replicated volume. */
export function heldNameOf(volume: string): string {
  return volume.length <= heldVolumeNameMax ? volume : `${volume.slice(0, 40)}-${digestOf(volume)}`;
}
