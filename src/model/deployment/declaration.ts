/** The things that files declare. */
import type { DocumentSpec } from "../storage/document.ts";
import type { DeploymentSpec } from "./spec.ts";

export interface DeploymentDeclaration {
  readonly kind: "deployment";
  readonly spec: DeploymentSpec;
}

/** One union member per kind. Every spec has a namespace and a name, and may name an application. */
export type Declaration = DeploymentDeclaration | { readonly kind: "document"; readonly spec: DocumentSpec };

export type DeclarationKind = Declaration["kind"];

/** The namespace of a declaration that specifies none. */
export const namespaceDefault = "default";

export function deploymentsIn(declarations: readonly Declaration[]): readonly DeploymentSpec[] {
  return declarations.flatMap((one) => (one.kind === "deployment" ? [one.spec] : []));
}

export function documentsIn(declarations: readonly Declaration[]): readonly DocumentSpec[] {
  return declarations.flatMap((one) => (one.kind === "document" ? [one.spec] : []));
}
