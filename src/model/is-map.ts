/** Returns whether a parsed JSON or YAML value is an object, and neither null nor an array. */
export function isMap(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
