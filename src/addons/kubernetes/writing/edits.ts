/** The change that the body of a PUT or PATCH describes. */
import type { KubernetesObject } from "../../../kubernetes/object.ts";
import { jsonPatch } from "../../../kubernetes/patch/json-patch.ts";
import { mergePatch } from "../../../kubernetes/patch/merge-patch.ts";
import { strategicPatch } from "../../../kubernetes/patch/strategic-patch.ts";
import { StatusError } from "../status-error.ts";
import { isMap } from "../../../model/is-map.ts";
import { mediaTypeOf, readBody } from "./request-body.ts";

export interface Edit {
  readonly type: "replace" | "json" | "merge" | "strategic" | "apply";
  readonly body: unknown;
}

const patchTypes = new Map<string, Edit["type"]>([
  ["application/json-patch+json", "json"],
  ["application/merge-patch+json", "merge"],
  ["application/strategic-merge-patch+json", "strategic"],
  ["application/apply-patch+yaml", "apply"],
]);

export async function readEdit(request: Request): Promise<Edit> {
  const type = request.method === "PUT" ? "replace" : patchTypes.get(mediaTypeOf(request));
  if (type === undefined)
    throw new StatusError(
      "UnsupportedMediaType",
      `a patch must be one of ${[...patchTypes.keys()].join(", ")}`,
    );
  return { type, body: await readBody(request) };
}

/** Returns the edited object, not yet validated. Without field managers, a server-side apply is a merge. */
export function applyEdit(object: KubernetesObject, { type, body }: Edit): unknown {
  if (type === "replace") return body;
  if (type === "json") return jsonPatch(object, body);
  return type === "merge" ? mergePatch(object, body) : strategicPatch(object, body);
}

/** Returns the merge patch that turns `before` into `after`. */
export function difference(before: unknown, after: unknown): unknown {
  if (!isMap(after)) return after ?? null;
  const [old, now] = [new Map(Object.entries(isMap(before) ? before : {})), new Map(Object.entries(after))];
  // Go clients send null for some absent fields.
  const changed = [...new Set([...old.keys(), ...now.keys()])].filter(
    (key) => !Bun.deepEquals(old.get(key) ?? null, now.get(key) ?? null),
  );
  return Object.fromEntries(changed.map((key) => [key, difference(old.get(key), now.get(key))]));
}
