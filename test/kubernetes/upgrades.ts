/** Pairs of manifests for comparing patches, and their systematic generation. */
import { parseAllDocuments } from "yaml";
import type { KubernetesObject } from "../../src/kubernetes/object.ts";
import { mapValues } from "../../src/kubernetes/schema/json.ts";
import { childField, type Field, rootField } from "../../src/kubernetes/schema/type-table.ts";
import { isMap } from "../../src/model/is-map.ts";

export interface Upgrade {
  readonly label: string;
  readonly before: KubernetesObject;
  readonly after: KubernetesObject;
}

export function parseManifests(text: string): KubernetesObject[] {
  return parseAllDocuments(text, { version: "1.1", uniqueKeys: false }).flatMap(
    (document) => document.toJS() ?? [],
  );
}

/** Yields each single change of a value: a removed field or item, a changed scalar, or a reversed list. */
function* changesOf(
  value: unknown,
  field: Field | undefined,
): Generator<readonly [label: string, changed: unknown]> {
  if (typeof value === "number") yield [" changed", value + 1];
  if (typeof value === "boolean") yield [" changed", !value];
  if (typeof value === "string")
    yield [
      " changed",
      field?.values?.find((other) => other !== value) ??
        (field?.type === "Quantity" ? `1${value}` : `${value}abcd`),
    ];
  if (Array.isArray(value)) {
    if (!Bun.deepEquals(value, value.toReversed())) yield [" reversed", value.toReversed()];
    for (const [index, item] of value.entries()) {
      yield [value.length === 1 ? " emptied" : "[] removed", value.toSpliced(index, 1)];
      for (const [label, changed] of changesOf(item, field)) yield [`[]${label}`, value.with(index, changed)];
    }
  }
  if (!isMap(value)) return;
  for (const [key, item] of Object.entries(value)) {
    const [name, child] = field?.shape === "map" ? ["*", field] : [key, childField(field, key)];
    yield [`.${name} removed`, mapValues(value, (each, other) => (other === key ? undefined : each))];
    for (const [label, changed] of changesOf(item, child))
      yield [`.${name}${label}`, { ...value, [key]: changed }];
  }
}

/** Returns one upgrade for each combination of kind, field and change that the objects allow. */
export function systematicUpgrades(objects: readonly KubernetesObject[]): Upgrade[] {
  const upgrades = new Map<string, Upgrade>();
  for (const before of objects)
    for (const [change, after] of changesOf(before, rootField(before))) {
      const label = before.kind + change;
      if (upgrades.has(label) || /^\.(apiVersion|kind|metadata(\.name|\.namespace)?) /.test(change)) continue;
      upgrades.set(label, { label, before, after: after as KubernetesObject });
    }
  return [...upgrades.values()];
}
