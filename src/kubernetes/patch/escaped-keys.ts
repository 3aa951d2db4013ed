/**
 * Escaping of map keys for the patch libraries, which refuse or skip keys such as `constructor`. These are valid
 * keys of labels and ConfigMaps.
 */
import { isMap } from "../../model/is-map.ts";

/** Leaves a key that could be a list index unchanged, so that a JSON pointer's segments can be escaped too. */
export function escapeKey(key: string): string {
  return /^(\d{1,9}|-)$/.test(key) ? key : `.${key}`;
}

function renameKeys(value: unknown, rename: (key: string) => string): unknown {
  if (Array.isArray(value)) return value.map((item) => renameKeys(item, rename));
  if (!isMap(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [rename(key), renameKeys(item, rename)]),
  );
}

export function escapeKeys(value: unknown): unknown {
  return renameKeys(value, escapeKey);
}

export function unescapeKeys(value: unknown): unknown {
  return renameKeys(value, (key) => key.replace(/^\./, ""));
}
