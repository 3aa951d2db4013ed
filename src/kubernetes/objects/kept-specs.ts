/** Decides which workloads keep the template of an earlier translation: see translate/kept-template.ts. */
import { templateHashOf } from "../../wire/encoding/digest.ts";
import { keyOf, type KubernetesObject } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { Field } from "../translate/field.ts";
import { translate } from "../translate/translate.ts";
import type { KeptSpec } from "../translate/translation.ts";
import { referencesOf, workloadOf } from "../translate/workload.ts";
import { hasSamePod, isSameRun } from "./records.ts";
import type { NamespaceSnapshot } from "./snapshot.ts";
import type { ObjectRecord } from "./stored-object.ts";

/** The `translation` in the record of each newly translated workload. */
export const currentTranslation = 3;

/** `records` are those of the namespace after the change. */
export function keptSpecsOf(
  snapshot: NamespaceSnapshot,
  records: readonly ObjectRecord[],
): ReadonlyMap<string, KeptSpec> {
  const kept = new Map<string, KeptSpec>();
  for (const { object } of records.filter((one) => isWorkload(one.object))) {
    const { name } = object.metadata;
    const [stored, view] = [snapshot.get(keyOf(object)), snapshot.deployments.get(name)];
    if (!stored || !view || stored.isHeld || stored.translation === currentTranslation) continue;
    const runsOnce = isSameRun(stored.object, object);
    if (!runsOnce && !hasSamePod(stored.object, object)) continue;
    // While an object is missing, the stored pod template may be newer than the one that runs.
    const hasOldValues =
      stored.missing !== undefined ||
      records.some((one) => one.outdates?.includes(name) === true && uses(object, one.object));
    kept.set(name, {
      spec: view.spec,
      isUnversioned: stored.translation === undefined,
      runsOnce,
      hasOldValues,
    });
  }
  return kept;
}

/**
 * Returns the `outdates` for the record of a written object. A kept template may contain a ConfigMap's values or a
 * list of its keys, and only this write can tell whether they change.
 */
export function outdatedBy(
  object: KubernetesObject,
  snapshot: NamespaceSnapshot,
): readonly string[] | undefined {
  if (object.kind !== "ConfigMap" && object.kind !== "Secret") return undefined;
  const current = snapshot.get(keyOf(object));
  const names = new Set(current?.outdates);
  for (const { object: workload, translation } of snapshot.objects) {
    if (!isWorkload(workload) || translation === currentTranslation || !uses(workload, object)) continue;
    const followsSets =
      snapshot.deployments.get(workload.metadata.name)?.spec.template.configSets !== undefined;
    const [before, after] = [current ? [current.object] : [], [object]].map((others) =>
      translate({ objects: [workload, ...others] }).workloads.map(({ spec: { template } }) => [
        templateHashOf(template),
        followsSets || template.configSets,
      ]),
    );
    if (!Bun.deepEquals(before, after)) names.add(workload.metadata.name);
  }
  return names.size === 0 ? undefined : [...names].toSorted();
}

function uses(workload: KubernetesObject, { kind, metadata }: KubernetesObject): boolean {
  return referencesOf(workloadOf(new Field(workload, keyOf(workload), []))).some(
    (one) => one[0] === kind && one[1] === metadata.name,
  );
}
