/** Small manifests for the tests of validation and patches. */
import * as fc from "fast-check";
import type { KubernetesObject } from "../../object.ts";
import { validateObject } from "../validate.ts";
import { isMap } from "../../../model/is-map.ts";

export function manifest(apiVersion: string, kind: string, fields: object): KubernetesObject {
  return { apiVersion, kind, metadata: { name: "web" }, ...fields };
}

export function deployment(container: object = {}, pod: object = {}, spec: object = {}): KubernetesObject {
  const labels = { app: "web" };
  const template = {
    metadata: { labels },
    spec: { containers: [{ name: "web", image: "web:1", ...container }], ...pod },
  };
  return manifest("apps/v1", "Deployment", {
    spec: { selector: { matchLabels: labels }, template, ...spec },
  });
}

export function service(ports: readonly object[] = [{ port: 80 }]): KubernetesObject {
  return manifest("v1", "Service", { spec: { ports } });
}

/** Returns a patch for the pod of `deployment`. */
export function inPod(spec: object): object {
  return { spec: { template: { spec } } };
}

export function inContainer(fields: object): object {
  return inPod({ containers: [{ name: "web", ...fields }] });
}

/** Returns the stored form, and throws if there is an error or an unknown field. */
export function valid(value: unknown): KubernetesObject {
  const { object, errors, unknownFields } = validateObject(value, {});
  if (object === undefined || unknownFields.length > 0)
    throw new Error(JSON.stringify([errors, unknownFields]));
  return object;
}

const oddKey = fc.constantFrom(
  "__proto__",
  "constructor",
  "toString",
  "name",
  "$patch",
  "$retainKeys",
  "$setElementOrder/env",
);
const oddValue = fc.oneof(
  fc.jsonValue({ maxDepth: 2 }),
  fc.constantFrom<unknown>(null, "", "delete", "replace", [null], [[]], {}, { toString: 1 }),
);

/** Generates copies of a value in which one part is replaced or added. */
export function damaged(value: unknown): fc.Arbitrary<unknown> {
  function* edits(part: unknown): Generator<(key: string, odd: unknown) => unknown> {
    yield (_, odd) => odd;
    if (Array.isArray(part))
      for (const [index, item] of part.entries())
        for (const edit of edits(item)) yield (key, odd) => part.with(index, edit(key, odd));
    if (!isMap(part)) return;
    yield (key, odd) => ({ ...part, [key]: odd });
    for (const [name, item] of Object.entries(part))
      for (const edit of edits(item)) yield (key, odd) => ({ ...part, [name]: edit(key, odd) });
  }
  return fc
    .tuple(fc.constantFrom(...edits(value)), oddKey, oddValue)
    .map(([edit, key, odd]) => edit(key, odd));
}
