/** Server-side apply without `managedFields`. Managers never conflict: the last writer of a field wins. */
import type { KubernetesObject } from "../object.ts";
import type { ObjectRecord } from "../objects/stored-object.ts";
import { ownedFields, readLastApplied, withLastApplied, withoutDataValues } from "./last-applied.ts";
import { PatchError } from "./patch-error.ts";
import { threeWayMerge } from "./three-way-merge.ts";

export const managersMax = 16;
const managerLengthMax = 128;

/**
 * The record of kubectl's default manager is the annotation of client-side apply. Each of `muster apply`,
 * `kubectl apply` and `kubectl apply --server-side` therefore removes the fields that the other two set.
 */
const kubectl = "kubectl";

/**
 * Merges `object`, which may be a partial object from `normalizeObject`, and returns a record whose object the
 * caller validates. `manifest` is the object as sent. Throws PatchError.
 */
export function serverSideApply(
  record: ObjectRecord | undefined,
  object: KubernetesObject,
  manager: string,
  manifest: unknown = object,
): ObjectRecord {
  if (manager.length > managerLengthMax)
    throw new PatchError(`a field manager's name must have at most ${managerLengthMax} characters`);
  const managers = new Map(Object.entries(record?.managers ?? {}));
  const applied = new Map(managers).set(kubectl, readLastApplied(record?.object));
  const previous = applied.get(manager);
  applied.delete(manager);
  if (manager !== kubectl)
    managers.set(manager, withoutDataValues(ownedFields(manifest, object.metadata.namespace) ?? object));
  if (managers.size > managersMax)
    throw new PatchError(
      `an object can have at most ${managersMax} field managers; reuse the name of an earlier one`,
    );
  const sent = manager === kubectl ? withLastApplied(object, manifest) : object;
  return {
    object: record
      ? threeWayMerge(record.object, { previous, sent, others: [...applied.values()] }, "server")
      : sent,
    ...(managers.size > 0 && { managers: Object.fromEntries(managers) }),
  };
}

/**
 * Returns the managers after a write that is not a server-side apply. `edit` repeats that write on the manager's
 * record. Only Helm gets a record, because it converts its earlier writes at its first server-side apply.
 */
export function managersAfterUpdate(
  { object, managers }: ObjectRecord,
  manager: string | undefined,
  edit: (previous: KubernetesObject) => unknown,
): Pick<ObjectRecord, "managers"> {
  const unchanged = managers === undefined ? {} : { managers };
  if (manager !== "helm") return unchanged;
  const { namespace } = object.metadata;
  const owned = ownedFields(edit(ownedFields(managers?.[manager], namespace) ?? object), namespace);
  return owned === undefined ? unchanged : { managers: { ...managers, [manager]: withoutDataValues(owned) } };
}
