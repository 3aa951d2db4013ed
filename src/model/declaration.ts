/** What a manifest is a list of: each of its documents declares one thing, of one kind. */
import type { DeploymentSpec } from "./spec.ts";

export interface DeploymentDeclaration {
  readonly kind: "deployment";
  readonly spec: DeploymentSpec;
}

/** A member for each kind. The spec of each has a namespace and a name, and may name an application. */
export type Declaration = DeploymentDeclaration;

export type DeclarationKind = Declaration["kind"];

/** Of a declaration that names none. */
export const namespaceDefault = "default";

export function deploymentsIn(declarations: readonly Declaration[]): readonly DeploymentSpec[] {
  return declarations.flatMap((one) => (one.kind === "deployment" ? [one.spec] : []));
}
