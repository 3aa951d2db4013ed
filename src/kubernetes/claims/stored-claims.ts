/** Reads and writes the documents of claims, and finds their volumes. */
import * as v from "valibot";
import type { MusterClient } from "../../client/muster-client.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { SavedDocument } from "../../model/storage/document.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import type { VolumeView } from "../../model/views.ts";
import { keyOf, type KubernetesObject, type ObjectKey } from "../object.ts";
import { documentKeyOf, formatRecord, objectInDocument } from "../objects/records.ts";
import type { NamespaceSnapshot } from "../objects/snapshot.ts";
import { bindingOf, claimKind, heldNameOf, volumeOf, withoutDeletion } from "./binding.ts";
import { mountedSharedVolumesOf, ownVolumesOf } from "../../model/storage/volumes.ts";

/** The wait for the pods that used a claim's data to stop, which outlasts the default grace period. */
export const stopWaitMs = 45_000;

export function objectsOf({ objects }: NamespaceSnapshot, kind = claimKind): readonly KubernetesObject[] {
  return objects.map(({ object }) => object).filter((object) => object.kind === kind);
}

/** Stores an object without translating it. Fails if its document has changed since the snapshot. */
export async function putObject(
  client: MusterClient,
  snapshot: NamespaceSnapshot,
  object: KubernetesObject,
): Promise<void> {
  const key = documentKeyOf(keyOf(object));
  const before = snapshot.documents.get(key.name);
  const content = formatRecord({ ...snapshot.get(keyOf(object)), object });
  if (content === before?.content) return;
  const spec = {
    ...key,
    content,
    ...omitUndefined({ application: before?.application, byEditor: before?.byEditor }),
  };
  await client.documents.put(spec, before ? { ifMatch: before.etag } : { createOnly: true });
  snapshot.setDocument(key.name, await client.documents.get(key));
}

/** Returns the error for a step that a later reconciliation repeats. */
export function obstacle(message: string): ProblemError {
  return new ProblemError({ code: "conflict", message });
}

export async function checkUnchanged(
  client: MusterClient,
  snapshot: NamespaceSnapshot,
  claim: KubernetesObject,
): Promise<void> {
  const key = documentKeyOf(keyOf(claim));
  if ((await client.documents.get(key))?.etag !== snapshot.documents.get(key.name)?.etag)
    throw obstacle("another writer has changed it");
}

/** Cancels a claim's deletion in a backup. By the time of a restore, its volume may belong to a newer claim. */
export function withoutSavedDeletion(document: SavedDocument): SavedDocument {
  const record = objectInDocument(document);
  if (record?.object.kind !== claimKind) return document;
  return { ...document, content: formatRecord({ ...record, object: withoutDeletion(record.object) }) };
}

/** Returns whether a spec has a mount with the data of a claim that comes from no template. */
export function mountsClaim(spec: DeploymentSpec, claim: KubernetesObject): boolean {
  const { template } = spec;
  const binding = bindingOf(claim);
  const [volume, host] = [volumeOf(claim.metadata.name, binding), binding.hostVolumes?.[0]];
  if (host !== undefined)
    return [...template.initContainers, ...template.containers].some(({ mounts }) =>
      mounts.some((mount) => mount.kind === "bind" && mount.source === host.path),
    );
  return (
    mountedSharedVolumesOf(spec, "plain").includes(volume) ||
    mountedSharedVolumesOf(spec, "replicated").includes(heldNameOf(volume)) ||
    // A workload can also have the claim's data as its own volume.
    (template.document !== undefined &&
      ownVolumesOf(spec).some((use) => use.volume === volume && !use.perReplica))
  );
}

export function isVolumeOf(claim: KubernetesObject, { namespace, name, volume }: VolumeView): boolean {
  const { member, owners = [], ...binding } = bindingOf(claim);
  if (namespace !== claim.metadata.namespace || binding.hostVolumes !== undefined) return false;
  if (member !== undefined) return name === member.set && volume === `${member.volume}.${member.replica}`;
  const own = volumeOf(claim.metadata.name, binding);
  return name === undefined || owners.includes(name)
    ? volume === own
    : name === holderNameOf(heldNameOf(own));
}

export const generationsName = "muster:deleted-claims";
const generationsSchema = v.fallback(v.pipe(v.string(), v.parseJson(), v.record(v.string(), v.number())), {});

/** Counts, by document name, the deletions of claims that may have left data behind. */
export async function readGenerations(
  client: MusterClient,
  namespace: string,
): Promise<Readonly<Record<string, number>>> {
  return v.parse(
    generationsSchema,
    (await client.documents.get({ namespace, name: generationsName }))?.content,
  );
}

export async function addGeneration(client: MusterClient, object: ObjectKey): Promise<void> {
  const { namespace, name } = documentKeyOf(object);
  const key = { namespace, name: generationsName };
  const before = await client.documents.get(key);
  const counts: Readonly<Record<string, number>> = v.parse(generationsSchema, before?.content);
  const content = JSON.stringify({ ...counts, [name]: (counts[name] ?? 0) + 1 });
  await client.documents.put({ ...key, content }, before ? { ifMatch: before.etag } : { createOnly: true });
}
