/** Edits of a stored object, which has no defaults, by clients that see it with defaults. */
import type { KubernetesObject } from "../object.ts";
import { withDefaults } from "../schema/defaults.ts";
import { listAt, mapAt, mapValues, valueAt } from "../schema/json.ts";
import { normalizeObject } from "../schema/normalize.ts";
import { childField, type Field, rootField } from "../schema/type-table.ts";
import { isMap } from "../../model/is-map.ts";
import { itemsById } from "./keyed-lists.ts";

/** Defaults that apply only with some value of another field, and that go when that value changes. */
const conditionalDefaults = new Set([
  "rollingUpdate",
  "emptyDir",
  "serviceAccount",
  "externalTrafficPolicy",
  "internalTrafficPolicy",
  "allocateLoadBalancerNodePorts",
  "sessionAffinityConfig",
]);

/**
 * Calls `edit` with the defaulted object, and removes the untouched defaults from its result. As in Kubernetes,
 * an edit changes no other value: after a change of a Service's `port`, its former default `targetPort` is stored.
 * `edit` must not modify its argument.
 */
export function editWithDefaults(
  stored: KubernetesObject,
  edit: (shown: KubernetesObject) => unknown,
): unknown {
  const root = rootField(stored);
  const shown = withDefaults(stored);
  const edited = edit(shown);
  const reduced = removeDefaults(edited, shown, stored, root);
  const { object } = normalizeObject(reduced, {});
  return object === undefined ? edited : restoreLost(reduced, edited, withDefaults(object), root);
}

/** Returns `edited` with each unchanged part in its stored form. */
function removeDefaults(edited: unknown, shown: unknown, stored: unknown, field: Field | undefined): unknown {
  if (Bun.deepEquals(edited, shown)) return stored;
  if (isMap(edited) && isMap(shown))
    return mapValues({ ...mapAt(stored), ...edited }, (_, key) =>
      removeDefaults(valueAt(edited, key), valueAt(shown, key), valueAt(stored, key), childField(field, key)),
    );
  if (!Array.isArray(edited)) return edited;
  const [shownItems, storedItems] = [itemsById(shown, field), itemsById(stored, field)];
  return [...itemsById(edited, field)].map(([id, item]) =>
    storedItems.has(id) ? removeDefaults(item, shownItems.get(id), storedItems.get(id), field) : item,
  );
}

/** Adds the values of `edited` that `reduced` lacks, unless they are still its defaults. */
function restoreLost(
  reduced: unknown,
  edited: unknown,
  defaulted: unknown,
  field: Field | undefined,
): unknown {
  if (reduced === undefined) return Bun.deepEquals(edited, defaulted) ? undefined : edited;
  if (Array.isArray(reduced))
    return reduced.map((item, index) =>
      restoreLost(item, listAt(edited)[index], listAt(defaulted)[index], field),
    );
  if (!isMap(reduced) || !isMap(edited)) return reduced;
  return mapValues({ ...reduced, ...edited }, (_, key) => {
    const [kept, child] = [valueAt(reduced, key), childField(field, key)];
    // As in Kubernetes, this deprecated copy outlives a removed `serviceAccountName`.
    if (key === "serviceAccount" && !edited["serviceAccountName"]) return edited[key];
    if (kept === undefined && child !== undefined && conditionalDefaults.has(key)) return undefined;
    return restoreLost(kept, valueAt(edited, key), valueAt(defaulted, key), child);
  });
}
