/** The kinds of declaration. */
import type { DeclarationKind } from "../model/declaration.ts";
import { deploymentKind } from "./deployments/deployment-kind.ts";
import type { Kind } from "./kind.ts";

/** Applied in this order, and pruned in the reverse. A deployment has no marks, so its row stays the last. */
const table: { readonly [K in DeclarationKind]: Kind<K> } = {
  deployment: deploymentKind,
};

export const kinds = Object.values(table);

export function kindOf<K extends DeclarationKind>({ kind }: { readonly kind: K }): Kind<K> {
  return table[kind];
}
