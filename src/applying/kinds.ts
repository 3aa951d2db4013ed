/** The registry of declaration kinds that `plan` and `apply` support. */
import type { DeclarationKind } from "../model/deployment/declaration.ts";
import { deploymentKind } from "./deployments/deployment-kind.ts";
import type { Kind } from "./kind.ts";

/**
 * Kinds are applied in this order and pruned in reverse. `deployment` must stay last: it has no identifying
 * keys, so it matches every document.
 */
const table: { readonly [K in DeclarationKind]: Kind<K> } = {
  deployment: deploymentKind,
};

export const kinds = Object.values(table);

export function kindOf<K extends DeclarationKind>({ kind }: { readonly kind: K }): Kind<K> {
  return table[kind];
}
