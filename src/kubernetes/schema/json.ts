/** Access to JSON values of unknown shape, in which keys such as `__proto__` are ordinary keys. */
import { isMap } from "../../model/is-map.ts";

export type JsonMap = Record<string, unknown>;

/** The deepest nesting of an object or a patch. */
export const depthMax = 64;

/** Returns the value at a path of own keys, or undefined. */
export function valueAt(value: unknown, ...path: readonly string[]): unknown {
  let found = value;
  for (const key of path) found = isMap(found) && Object.hasOwn(found, key) ? found[key] : undefined;
  return found;
}

/** Returns the map at a path, or an empty map. */
export function mapAt(value: unknown, ...path: readonly string[]): JsonMap {
  const found = valueAt(value, ...path);
  return isMap(found) ? found : {};
}

/** Returns the list at a path, or an empty list. */
export function listAt(value: unknown, ...path: readonly string[]): readonly unknown[] {
  const found = valueAt(value, ...path);
  return Array.isArray(found) ? found : [];
}

/** Returns a map of the results of `convert`, without the keys for which it returns undefined. */
export function mapValues(map: JsonMap, convert: (value: unknown, key: string) => unknown): JsonMap {
  const entries = Object.entries(map).map(([key, value]) => [key, convert(value, key)] as const);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

export function isTooDeep(value: unknown, levelsLeft: number = depthMax): boolean {
  if (typeof value !== "object" || value === null) return false;
  return levelsLeft === 0 || Object.values(value).some((item) => isTooDeep(item, levelsLeft - 1));
}
