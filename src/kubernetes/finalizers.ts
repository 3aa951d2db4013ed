/** Finalizers and owner references. Muster has no garbage collector, and only a claim's finalizers have an effect. */
import { ProblemError } from "../model/problems/problem.ts";
import { claimKind } from "./claims/binding.ts";
import { formatKey, keyOf, type KubernetesObject } from "./object.ts";
import { listAt } from "./schema/json.ts";
import type { Field } from "./translate/field.ts";

/** Kubernetes' controllers remove their own finalizers, which appear in exported objects. */
function hasCustomFinalizer(object: KubernetesObject | undefined): boolean {
  return listAt(object, "metadata", "finalizers").some(
    (name) => !/(^|\.)(kubernetes|k8s)\.io\//.test(String(name)),
  );
}

export function noteDeletionFields(root: Field<KubernetesObject>): void {
  const [{ kind }, metadata] = [root.object, root.get("metadata")];
  if (kind !== claimKind && hasCustomFinalizer(root.value))
    metadata.get("finalizers").note("are ignored: a deletion removes the object at once");
  const owners = metadata.get("ownerReferences");
  if (owners.value?.some((owner) => kind !== "Job" || owner.kind !== "CronJob"))
    owners.note("are ignored: the object stays when its owner is deleted");
}

/** Throws if a finalizer protects the data of a claim. */
export function checkFinalizers(object: KubernetesObject | undefined): void {
  if (object?.kind !== claimKind || !hasCustomFinalizer(object)) return;
  throw new ProblemError({
    code: "invalid-request",
    message: `${formatKey(keyOf(object))} has a finalizer, so nothing was deleted: remove metadata.finalizers first`,
  });
}
