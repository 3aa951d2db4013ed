/** A discriminated union for frequent messages. */
import * as v from "valibot";
import { assert } from "../../model/assert.ts";

type Option = v.VariantOptions<"kind">[number];

/**
 * Returns a schema like `v.variant("kind", options)`, for options with distinct kinds. Valibot tries every
 * option in turn, and formats an error for each. This schema looks up the option instead.
 */
export function byKind<const Options extends readonly Option[]>(
  options: Options,
): v.VariantSchema<"kind", Options, undefined> {
  const all = v.variant("kind", options);
  const byLiteral = new Map<unknown, Option>();
  for (const option of options)
    if ("entries" in option && "literal" in option.entries.kind) {
      assert(!byLiteral.has(option.entries.kind.literal), "the options have distinct kinds");
      byLiteral.set(option.entries.kind.literal, option);
    }
  return {
    ...all,
    "~run": (dataset, config) => {
      const { value } = dataset;
      const kind = typeof value === "object" && value !== null && "kind" in value ? value.kind : undefined;
      return ((byLiteral.get(kind) ?? all) as typeof all)["~run"](dataset, config);
    },
  };
}
