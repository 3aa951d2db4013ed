/** The type of a validation rule, and the checks that several rules share. */
import type { PathKey } from "../../../manifest/field-path.ts";
import type { Refuse } from "../findings.ts";
import { valueAt } from "../json.ts";

/** Rules by type name. A rule receives a value of its type, with defaults and all required fields. */
export type Rules = Readonly<Record<string, (value: never, refuse: Refuse) => void>>;

export function checkUnique<T>(
  items: readonly T[] | undefined,
  list: PathKey,
  key: keyof T & string,
  refuse: Refuse,
): void {
  const seen = new Set<unknown>();
  for (const [index, item] of (items ?? []).entries()) {
    if (seen.has(item[key]))
      refuse([list, index, key], `must be unique; an earlier item has the same ${key}`);
    if (item[key] !== undefined) seen.add(item[key]);
  }
}

/** Returns the rule that exactly one of these fields is set. */
export function exactlyOne(...names: readonly string[]): (value: object, refuse: Refuse) => void {
  return (value, refuse) => {
    const [first, second] = names.filter((name) => valueAt(value, name) !== undefined);
    if (first === undefined) refuse([], `needs one of ${names.join(", ")}`);
    if (second !== undefined) refuse([second], `cannot be combined with ${first}; remove one of them`);
  };
}
