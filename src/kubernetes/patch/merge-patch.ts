/** JSON merge patches (RFC 7386). */
import { apply } from "json-merge-patch";
import type { KubernetesObject } from "../object.ts";
import { editWithDefaults } from "./edit-with-defaults.ts";
import { escapeKeys, unescapeKeys } from "./escaped-keys.ts";
import { checkMapPatch } from "./limits.ts";

/** Returns the patched copy, which the caller validates. Throws PatchError. */
export function mergePatch(object: KubernetesObject, patch: unknown): unknown {
  checkMapPatch(patch);
  return editWithDefaults(object, (shown) => unescapeKeys(apply(escapeKeys(shown), escapeKeys(patch))));
}
