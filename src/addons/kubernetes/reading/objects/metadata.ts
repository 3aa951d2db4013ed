/** The metadata and conditions of computed objects. Every server computes the same values. */
import type { OwnerReference } from "kubernetes-types/meta/v1";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";

export function timestampOf(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, "");
}

export function uidOf(...parts: readonly unknown[]): string {
  return Bun.randomUUIDv5(JSON.stringify(parts), "oid");
}

export function ownedBy({
  apiVersion,
  kind,
  metadata: { name, uid = "" },
}: KubernetesObject): OwnerReference[] {
  return [{ apiVersion, kind, name, uid, controller: true, blockOwnerDeletion: true }];
}

export function referenceTo({ apiVersion, kind, metadata: { namespace, name, uid } }: KubernetesObject) {
  return { apiVersion, kind, namespace, name, uid };
}

export interface Cause {
  readonly reason?: string | undefined;
  readonly message?: string | undefined;
}

export function condition(
  type: string,
  isTrue: boolean,
  sinceMs: number | undefined,
  cause: Cause = {},
): object {
  const lastTransitionTime = sinceMs === undefined ? undefined : timestampOf(sinceMs);
  return { type, status: isTrue ? "True" : "False", lastTransitionTime, ...cause };
}
