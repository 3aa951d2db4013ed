/** The registry of declaration kinds that `plan` and `apply` support. */
import type { DeclarationKind } from "../model/deployment/declaration.ts";
import { deploymentKind } from "./deployments/deployment-kind.ts";
import type { Kind } from "./kind.ts";
import { documentKind } from "./documents/document-kind.ts";

/** Kinds are applied in this order and pruned in reverse. */
const table: { readonly [K in DeclarationKind]: Kind<K> } = {
  document: documentKind,
  deployment: deploymentKind,
};

export const kinds = Object.values(table);

export function kindOf<K extends DeclarationKind>({ kind }: { readonly kind: K }): Kind<K> {
  return table[kind];
}
