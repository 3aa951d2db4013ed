/** A faster `v.variant` for frequent messages. */
import * as v from "valibot";
import { assert } from "../../model/assert.ts";

type KindSchema = { readonly literal: string } | { readonly options: readonly string[] };
type Option = v.VariantOptions<"kind">[number] & { readonly entries: { readonly kind: KindSchema } };

function kindsOf(schema: KindSchema): readonly string[] {
  return "literal" in schema ? [schema.literal] : schema.options;
}

/**
 * Returns a schema equivalent to `v.variant("kind", options)` that looks the option up by its `kind`.
 * `v.variant` tries the options in order, and builds an issue for each one that it passes over.
 */
export function byKind<const Options extends readonly Option[]>(options: Options) {
  const all = v.variant("kind", options);
  const known = new Map<unknown, Options[number]>();
  for (const option of options)
    for (const kind of kindsOf(option.entries.kind)) {
      assert(!known.has(kind), "each kind has one option");
      known.set(kind, option);
    }
  return v.lazy((input) => {
    const kind = typeof input === "object" && input !== null && "kind" in input ? input.kind : undefined;
    return known.get(kind) ?? all;
  });
}
