/** Detects a Compose file by its top-level keys. */
import { isMap, isScalar } from "yaml";
import { readText } from "../../yaml/decoding.ts";
import { parseDocuments } from "../../yaml/documents.ts";
import { secretsKey } from "../secrets/references.ts";

/** Top-level keys of Muster and Kubernetes manifests, which a Compose file never has. */
const foreignKeys = ["image", "containers", "apiVersion", "kind"];
const ownKeys = ["services", "include"];
/** Top-level keys that identify an override file, which may have no `services`. */
const partKeys = [...ownKeys, "networks", "volumes", "configs", "secrets", secretsKey];

/**
 * Returns whether the text is a Compose file. Set `isPart` if it is applied together with another Compose
 * file, and so may be an override file.
 */
export function isComposeText(text: string | Uint8Array, isPart = false): boolean {
  const keys = isPart ? partKeys : ownKeys;
  const { text: content } = readText(text);
  // Most files can be ruled out without parsing.
  if (!keys.some((key) => content.includes(key)) || /^apiVersion:/m.test(content)) return false;
  const { parsed } = parseDocuments(text, undefined);
  // If the YAML has syntax errors, find the top-level keys in the raw text. The Compose or manifest reader
  // reports the errors later.
  if (parsed.length === 0 || parsed.some(({ errors }) => errors.length > 0)) {
    const top = new Set([...content.matchAll(/^([\w-]+)[^\S\n]*:/gm)].map(([, key = ""]) => key));
    return hasKeys(top, keys);
  }
  return parsed.some(({ contents }) => {
    if (!isMap(contents)) return false;
    const top = new Set(contents.items.map(({ key }) => (isScalar(key) ? String(key.value) : "")));
    return hasKeys(top, keys);
  });
}

function hasKeys(top: ReadonlySet<string>, keys: readonly string[]): boolean {
  return keys.some((key) => top.has(key)) && !foreignKeys.some((key) => top.has(key));
}
