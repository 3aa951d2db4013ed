/** A manifest without its faulty fields, so that the rest of it can be looked at. */
import type { PathKey } from "./field-path.ts";

/** What stands in for a field that cannot be left out; nothing else is called so. */
const standIn = "stand-in";

/** What stands in for one item of a list, so that the others keep their places and are compared with each other. */
const itemStandIns: Readonly<Record<string, (index: number, container: number) => string>> = {
  // The containers of a replica share their ports.
  ports: (index, container) => `${65_535 - 100 * container - index}/udp`,
  mounts: (index) => `${standIn}-${index}:/${standIn}-${index}`,
};

/** Maps whose entries have nothing to do with each other: only the faulty ones go. */
const looseMaps: ReadonlySet<string> = new Set(["env", "labels", "probes", "resources"]);

/** Undefined when nothing is left, or what is faulty is the list of containers itself. */
export function mended(value: unknown, paths: readonly (readonly PathKey[])[]): unknown {
  const copy: unknown = structuredClone(value);
  if (!isMap(copy)) return undefined;
  for (const [first, ...rest] of paths) {
    const [second, third, fourth] = rest;
    if (typeof first !== "string") return undefined;
    if (first !== "containers" && first !== "initContainers") {
      mend(copy, [first, second], { name: standIn, container: 0 });
      continue;
    }
    const list: unknown = Reflect.get(copy, first);
    if (!Array.isArray(list) || typeof second !== "number") return undefined;
    const container: unknown = list[second];
    const name = `${standIn}-${first.toLowerCase()}-${second}`;
    if (isMap(container) && typeof third === "string")
      mend(container, [third, fourth], { name, container: second });
    else list[second] = { name, image: standIn };
  }
  return copy;
}

function mend(
  map: object,
  [key, inner]: readonly [string, PathKey | undefined],
  { name, container }: { readonly name: string; readonly container: number },
): void {
  if (key === "name" || key === "image") {
    Reflect.set(map, key, key === "name" ? name : standIn);
    return;
  }
  const value: unknown = Reflect.get(map, key);
  const itemStandIn = itemStandIns[key];
  if (Array.isArray(value) && typeof inner === "number" && itemStandIn !== undefined)
    value[inner] = itemStandIn(inner, container);
  else if (isMap(value) && typeof inner === "string" && looseMaps.has(key))
    Reflect.deleteProperty(value, inner);
  else Reflect.deleteProperty(map, key);
}

function isMap(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
