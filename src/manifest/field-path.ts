/**
 * Paths of values in a YAML document. This is a separate file so that importing it does not load the YAML
 * parser.
 */
export type PathKey = string | number;

/** Keys that have a special meaning on JavaScript objects. */
export const reservedKeys: ReadonlySet<string> = new Set(["__proto__", "constructor", "prototype"]);

/** Formats a path as `ports[0].container`, or as `env["a b"]` if a key is not a plain identifier. */
export function formatPath(path: readonly PathKey[]): string {
  let text = "";
  for (const key of path) {
    if (typeof key === "number") text += `[${key}]`;
    else if (/^[A-Za-z_][A-Za-z0-9_-]{0,63}$/.test(key)) text += text === "" ? key : `.${key}`;
    else text += `[${JSON.stringify(key.slice(0, 64))}]`;
  }
  return text;
}
