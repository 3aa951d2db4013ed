/** Whether a text is a Compose file, by what stands at its top. */
import { isMap, isScalar } from "yaml";
import { readText } from "../../plain-text.ts";
import { parseDocuments } from "../../yaml-documents.ts";

/** What a manifest of Muster, and of Kubernetes, has at its top and a Compose file never. */
const foreignKeys = ["image", "containers", "apiVersion", "kind"];
const ownKeys = ["services", "include"];
/** A file that only adds to another one may have no service. */
const partKeys = [...ownKeys, "networks", "volumes", "configs", "secrets"];

/** `isPart`: stands beside a Compose file. */
export function isComposeText(text: string | Uint8Array, isPart = false): boolean {
  const keys = isPart ? partKeys : ownKeys;
  const { text: words } = readText(text);
  // Most files are told apart without parsing them.
  if (!keys.some((key) => words.includes(key))) return false;
  const { parsed } = parseDocuments(text, undefined);
  // What is wrong with it is told by whom it is for.
  if (parsed.length === 0 || parsed.some(({ errors }) => errors.length > 0)) {
    const top = new Set([...words.matchAll(/^([\w-]+)[^\S\n]*:/gm)].map(([, key = ""]) => key));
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
