/** The kinds of declaration. */
import type { DeclarationKind } from "../model/deployment/declaration.ts";
import { deploymentKind } from "./deployments/deployment-kind.ts";
import type { Kind } from "./kind.ts";

/**
 * Kinds are applied in this order and pruned in reverse. Deployments have no identifying keys, so they must
 * stay last.
 */
const table: { readonly [K in DeclarationKind]: Kind<K> } = {
  deployment: deploymentKind,
};

export const kinds = Object.values(table);

export function kindOf<K extends DeclarationKind>({ kind }: { readonly kind: K }): Kind<K> {
  return table[kind];
}
