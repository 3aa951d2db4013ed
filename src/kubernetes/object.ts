/** A Kubernetes object, its identity, and the messages about its fields. */
import type { ObjectMeta } from "kubernetes-types/meta/v1";
import type { PathKey } from "../manifest/field-path.ts";

/** For add-ons, which do not import the manifest layer. */
export { formatPath } from "../manifest/field-path.ts";

/** A validated object in its kind's current API version. A namespaced object always has its namespace. */
export interface KubernetesObject {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: Readonly<ObjectMeta> & { readonly name: string };
  readonly [field: string]: unknown;
}

export interface ObjectKey {
  readonly kind: string;
  /** Undefined for a cluster-scoped object. */
  readonly namespace?: string | undefined;
  readonly name: string;
}

export function keyOf({ kind, metadata: { namespace, name } }: KubernetesObject): ObjectKey {
  return { kind, namespace, name };
}

/** Returns a string that is unique in the fleet, for use as a map key. */
export function idOf({ kind, namespace = "", name }: ObjectKey): string {
  return `${namespace}/${kind}/${name}`;
}

/** Formats a key as kubectl accepts it, such as `configmap/web`. */
export function formatKey({ kind, name }: ObjectKey): string {
  return `${kind.toLowerCase()}/${name}`;
}

/** A message about one field. The message never contains the value of a Secret or of a variable. */
export interface FieldMessage {
  readonly path: readonly PathKey[];
  readonly message: string;
}

export interface Diagnostic extends FieldMessage {
  /**
   * An `error` refuses the write. A `warning` names a restriction that Muster does not enforce, and is shown
   * at every apply. A `note` names any other difference from Kubernetes.
   */
  readonly severity: "error" | "warning" | "note";
  readonly object: ObjectKey;
  /** Marks a value that stored objects may have. The value is an error, but only a warning if it is already stored. */
  readonly isHarmful?: true;
}
