/** The annotation in which kubectl and `muster apply` record the manifest that they applied last. */
import { canonicalJson } from "../../model/canonical-json.ts";
import type { KubernetesObject } from "../object.ts";
import { type JsonMap, mapAt, mapValues, valueAt } from "../schema/json.ts";
import { normalizeObject } from "../schema/normalize.ts";
import { annotationBytesMax, lastAppliedKey } from "../schema/rules/metadata-rules.ts";
import { isMap } from "../../model/is-map.ts";

/** Returns the recorded manifest. An unreadable record counts as absent, so that the next apply replaces it. */
export function lastAppliedManifest(object: unknown): unknown {
  const text = valueAt(object, "metadata", "annotations", lastAppliedKey);
  try {
    return typeof text === "string" ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}

export function readLastApplied(object: unknown): KubernetesObject | undefined {
  const namespace = valueAt(object, "metadata", "namespace");
  return ownedFields(lastAppliedManifest(object), typeof namespace === "string" ? namespace : undefined);
}

/** Returns the fields that a later apply may remove. As in Kubernetes, a key from `stringData` stays. */
export function ownedFields(manifest: unknown, namespace = "default"): KubernetesObject | undefined {
  if (!isMap(manifest)) return undefined;
  const { stringData: _stringData, ...owned } = manifest;
  return normalizeObject(owned, { namespace }).object;
}

export function isDataField(name: string): boolean {
  return name === "data" || name === "binaryData" || name === "stringData";
}

/** Empties the values of a ConfigMap or Secret. Their keys suffice to find the keys that a later apply omits. */
export function withoutDataValues(object: JsonMap): JsonMap {
  return mapValues(object, (value, name) =>
    isDataField(name) && isMap(value) ? mapValues(value, () => "") : value,
  );
}

/** Returns `object` with the annotation that kubectl would write for `manifest`. */
export function withLastApplied(object: KubernetesObject, manifest: unknown): KubernetesObject {
  const { [lastAppliedKey]: _previous, ...annotations } = mapAt(manifest, "metadata", "annotations");
  const { metadata } = object;
  const recorded = {
    ...mapAt(manifest),
    metadata: { ...mapAt(manifest, "metadata"), annotations, namespace: metadata.namespace },
  };
  const full = encodeLikeGo(recorded);
  const text =
    Buffer.byteLength(full) > annotationBytesMax ? encodeLikeGo(withoutDataValues(recorded)) : full;
  return {
    ...object,
    metadata: { ...metadata, annotations: { ...metadata.annotations, [lastAppliedKey]: text } },
  };
}

function encodeLikeGo(value: unknown): string {
  const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return `${canonicalJson(value).replaceAll(/[<>&\u2028\u2029]/g, escape)}\n`;
}
