/** The form in which values are hashed. */
import { assert } from "./assert.ts";

/**
 * Returns JSON without whitespace, with keys in ascending UTF-16 order at every level and undefined
 * properties omitted (similar to RFC 8785). Accepts plain data only.
 */
export function canonicalJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map((item) => canonicalJson(item)).join(",")}]`;
  if (typeof value !== "object" || value === null) {
    assert(value !== undefined && typeof value !== "function", "canonical JSON is made of plain data");
    assert(typeof value !== "number" || Number.isFinite(value), "canonical JSON has finite numbers only");
    return JSON.stringify(value);
  }
  const members = Object.entries(value)
    .filter(([, member]) => member !== undefined)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, member]) => `${JSON.stringify(key)}:${canonicalJson(member)}`);
  return `{${members.join(",")}}`;
}
