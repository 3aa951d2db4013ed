/** Label selectors. */
import type { LabelSelector } from "kubernetes-types/meta/v1";
import { choose, type Field } from "./field.ts";

export interface Requirement {
  readonly key: string;
  /** If undefined, any value matches. */
  readonly values: readonly string[] | undefined;
  readonly isNegated: boolean;
}

/** An empty selector matches everything. */
export type Selector = readonly Requirement[];

export function selectorOfLabels(labels: Field<Record<string, string>>): Selector {
  return labels.entries().map(([key, { value = "" }]) => ({ key, values: [value], isNegated: false }));
}

export function selectorOf(selector: Field<LabelSelector>): Selector {
  const expressions = selector
    .get("matchExpressions")
    .items()
    .map((expression): Requirement => {
      const values = expression.get("values").value ?? [];
      const test = choose<Omit<Requirement, "key">>(expression.get("operator"), {
        In: { values, isNegated: false },
        NotIn: { values, isNegated: true },
        Exists: { values: undefined, isNegated: false },
        DoesNotExist: { values: undefined, isNegated: true },
      });
      return { key: expression.get("key").value ?? "", values: [], isNegated: false, ...test.value };
    });
  return [...selectorOfLabels(selector.get("matchLabels")), ...expressions];
}

export function matches(selector: Selector, labels: ReadonlyMap<string, string>): boolean {
  return selector.every(({ key, values, isNegated }) => {
    const value = labels.get(key);
    return (value !== undefined && (values?.includes(value) ?? true)) !== isNegated;
  });
}
