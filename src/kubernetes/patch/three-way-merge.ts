/** The merge behind both kinds of apply: remove the fields that a manifest no longer has, and set the rest. */
import type { KubernetesObject } from "../object.ts";
import { fillField } from "../schema/defaults.ts";
import { mapValues, valueAt } from "../schema/json.ts";
import { childField, type Field, rootField } from "../schema/type-table.ts";
import { isMap } from "../../model/is-map.ts";
import { editWithDefaults } from "./edit-with-defaults.ts";
import { itemsById, serverSideOrder, strategicOrder } from "./keyed-lists.ts";
import { isDataField } from "./last-applied.ts";

type Side = "client" | "server";

/** One field's value in each version of an object. Undefined where the field is absent. */
interface Versions {
  readonly live: unknown;
  /** The value in this manager's previous manifest. */
  readonly previous: unknown;
  readonly sent: unknown;
  /** The values in the manifests of the other managers that set the field. */
  readonly others: readonly unknown[];
}

/** Metadata that a manifest may contain but never owns. */
const assignedMetadata = new Set(["uid", "creationTimestamp", "generation"]);

export function threeWayMerge(
  stored: KubernetesObject,
  manifests: Omit<Versions, "live">,
  side: Side,
): KubernetesObject {
  const edit = (live: KubernetesObject): unknown => mergeMap({ ...manifests, live }, rootField(stored), side);
  return editWithDefaults(stored, edit) as KubernetesObject;
}

/** `field` is undefined where values are not compared: in data, of which only keys are recorded, and in kinds without a type. */
function merge(versions: Versions, field: Field | undefined, side: Side): unknown {
  const { live, previous, sent, others } = versions;
  if (live === undefined) return sent;
  if (sent === undefined && previous === undefined) return live;
  const isUnchanged = (value: unknown): boolean =>
    field === undefined || Bun.deepEquals(fillField(value, field), live);
  if (sent === undefined && (side === "client" || (field && others.length === 0 && isUnchanged(previous))))
    return undefined;
  if (field?.shape === "list" && (side === "client" ? field.merge : field.listKeys))
    return mergeList(versions, field, side);
  const isAtomic = side === "client" ? field?.replace : field?.atomic;
  if (isMap(live) && isMap(sent ?? previous) && !isAtomic) {
    const merged = mergeMap(versions, field, side);
    // Server-side apply removes an optional map together with its last field.
    const isEmptied = Bun.deepEquals([merged, sent ?? {}], [{}, {}]) && Object.keys(live).length > 0;
    return side === "server" && field?.shape === "pointer" && isEmptied ? undefined : merged;
  }
  // A value that another writer has changed belongs to that writer.
  return sent ?? (!isUnchanged(previous) || others.some(isUnchanged) ? live : undefined);
}

function mergeMap({ live, previous, sent, others }: Versions, field: Field | undefined, side: Side): unknown {
  const retainsKeys = side === "client" && field?.retainKeys && !Bun.deepEquals(previous, sent);
  return mapValues({ ...(live as object), ...(sent as object) }, (_, key) => {
    const at = (map: unknown): unknown => valueAt(map, key);
    if (retainsKeys && at(sent) === undefined) return undefined;
    if (field?.type === "ObjectMeta" && assignedMetadata.has(key)) return at(live) ?? at(sent);
    const child =
      field?.shape === "map" ? itemField(field) : isDataField(key) ? undefined : childField(field, key);
    return merge(
      { live: at(live), previous: at(previous), sent: at(sent), others: present(others.map(at)) },
      child,
      side,
    );
  });
}

function mergeList(versions: Versions, field: Field, side: Side): unknown[] {
  const index = (list: unknown): Map<string, unknown> => itemsById(list, field);
  const [live, previous, sent] = [index(versions.live), index(versions.previous), index(versions.sent)];
  const otherLists = versions.others.map(index);
  const order = side === "client" ? strategicOrder : serverSideOrder;
  const items = order([...live.keys()], [...sent.keys()]).map((id) => {
    const others = present(otherLists.map((list) => list.get(id)));
    if (previous.has(id) && !sent.has(id) && others.length === 0) return undefined;
    return merge(
      { live: live.get(id), previous: previous.get(id), sent: sent.get(id), others },
      itemField(field),
      side,
    );
  });
  return present(items);
}

function itemField(collection: Field): Field {
  return { ...collection, shape: "value" };
}

function present(values: readonly unknown[]): unknown[] {
  return values.filter((value) => value !== undefined);
}
