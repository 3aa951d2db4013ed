/** Strategic merge patches: merge patches with directives, in which some lists merge by a key. */
import type { KubernetesObject } from "../object.ts";
import { type JsonMap, listAt, mapAt, valueAt } from "../schema/json.ts";
import { childField, type Field, rootField } from "../schema/type-table.ts";
import { isMap } from "../../model/is-map.ts";
import { editWithDefaults } from "./edit-with-defaults.ts";
import { itemKey, itemsById, strategicOrder } from "./keyed-lists.ts";
import { readLastApplied } from "./last-applied.ts";
import { checkMapPatch } from "./limits.ts";
import { PatchError } from "./patch-error.ts";
import { threeWayMerge } from "./three-way-merge.ts";

const orderPrefix = "$setElementOrder/";
const deletePrefix = "$deleteFromPrimitiveList/";

/** Returns the patched copy, which the caller validates. Throws PatchError. */
export function strategicPatch(object: KubernetesObject, patch: unknown): unknown {
  checkMapPatch(patch);
  const root = rootField(object);
  const patched = editWithDefaults(object, (shown) => patchMap(shown, patch, root));
  const sent = patch["spec"] && readLastApplied(patch);
  if (!sent || !(hasDuplicateKeys(object, root) || hasDuplicateKeys(sent, root))) return patched;
  // A patch cannot distinguish items with one merge key, such as the ports 53/TCP and 53/UDP. A patch from
  // `kubectl apply` also carries the whole manifest, which can.
  const { spec } = threeWayMerge(object, { previous: readLastApplied(object), sent, others: [] }, "client");
  return { ...mapAt(patched), spec };
}

function hasDuplicateKeys(value: unknown, field: Field | undefined): boolean {
  if (field === undefined) return false;
  if (!Array.isArray(value))
    return Object.entries(mapAt(value)).some(([key, item]) => hasDuplicateKeys(item, childField(field, key)));
  const { mergeKey } = field;
  if (mergeKey === undefined) return false;
  return (
    new Set(value.map((item) => valueAt(item, mergeKey))).size < value.length ||
    value.some((item) => hasDuplicateKeys(item, field))
  );
}

function directiveOf(patch: unknown): "replace" | "delete" | undefined {
  const directive = valueAt(patch, "$patch");
  if (directive === undefined || directive === "replace" || directive === "delete") return directive;
  throw new PatchError("$patch must be replace or delete");
}

function directiveList(patch: JsonMap, directive: string, name: string = ""): readonly unknown[] | undefined {
  const list = valueAt(patch, directive + name);
  if (list === undefined || Array.isArray(list)) return list;
  throw new PatchError(`${directive.replace("/", "")} must be a list`);
}

function patchMap(live: unknown, patch: JsonMap, field: Field | undefined): JsonMap | undefined {
  const directive = directiveOf(patch);
  if (directive === "delete") return live === undefined ? undefined : {};
  const result = new Map(directive === "replace" || field?.replace ? [] : Object.entries(mapAt(live)));
  const retainKeys = directiveList(patch, "$retainKeys");
  const retained = retainKeys && new Set(retainKeys);
  for (const key of result.keys()) if (retained?.has(key) === false) result.delete(key);
  const names = Object.keys(patch).map((key) =>
    key.replace(/^\$(setElementOrder|deleteFromPrimitiveList)\//, ""),
  );
  for (const name of new Set(names)) {
    if (name === "$patch" || name === "$retainKeys") continue;
    const value = patchField(result.get(name), patch, name, childField(field, name));
    if (value === undefined) result.delete(name);
    else if (retained?.has(name) === false)
      throw new PatchError("$retainKeys must list every field that the patch sets beside it");
    else result.set(name, value);
  }
  return Object.fromEntries(result);
}

function patchField(live: unknown, parent: JsonMap, name: string, field: Field | undefined): unknown {
  const patch = valueAt(parent, name);
  if (isMap(patch)) return patchMap(live, patch, field);
  if (patch !== undefined && !Array.isArray(patch)) return patch ?? undefined;
  if (patch === undefined && !Array.isArray(live)) return live;
  const deleted = new Set(directiveList(parent, deletePrefix, name));
  const kept = listAt(live).filter((item) => !deleted.has(item));
  if (field?.merge && !patch?.some((item) => directiveOf(item) === "replace"))
    return mergeList(kept, patch ?? [], directiveList(parent, orderPrefix, name), field);
  return patch?.filter((item) => directiveOf(item) === undefined) ?? kept;
}

function mergeList(
  live: readonly unknown[],
  patch: readonly unknown[],
  order: readonly unknown[] | undefined,
  field: Field,
): unknown[] {
  const keys = field.mergeKey === undefined ? [] : [field.mergeKey];
  const keyOf = (item: unknown): string => itemKey(item, keys, field);
  for (const item of [...patch, ...(order ?? [])])
    if (valueAt(item, ...keys) === undefined)
      throw new PatchError(`each ${field.type} in a strategic patch needs its merge key, ${field.mergeKey}`);
  const deleted = new Set(patch.filter(directiveOf).map(keyOf));
  const items = itemsById(
    live.filter((item) => !deleted.has(keyOf(item))),
    field,
    keys,
  );
  const liveIds = [...items.keys()];
  // A port that states its protocol patches the port with that protocol, if there is one.
  const { listKeys = keys } = field;
  const exactIds = new Map([...items].map(([id, item]) => [itemKey(item, listKeys, field), id]));
  const patchedIds = new Set<string>();
  const changes = patch.filter((item) => directiveOf(item) === undefined);
  for (const [position, item] of itemsById([...new Set(changes)], field, keys)) {
    const isExact = listKeys.length > 1 && listKeys.every((key) => valueAt(item, key));
    const match = (isExact && exactIds.get(itemKey(item, listKeys, field))) || position;
    const id = patchedIds.has(match) ? position : match;
    items.set(id, isMap(item) ? patchMap(items.get(id), item, field) : item);
    patchedIds.add(id);
  }
  const sentIds = order ? [...itemsById(order, field, keys).keys()].filter((id) => items.has(id)) : [];
  return strategicOrder(liveIds, [...new Set([...sentIds, ...patchedIds])]).map((id) => items.get(id));
}
