/** The namespaces whose usage one quota limits, and the names under which their deployments are counted. */
import { isPattern, selects } from "../../../model/permissions/namespace-pattern.ts";
import type { VolumeReservation } from "../../../model/quota/storage.ts";
import { withoutFreed } from "../../../core/directory/kinds/namespaces.ts";
import { namespacesRef } from "../../fleet/directory/cohort-records.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { Namespaces } from "../../fleet/namespaces.ts";
import { missingDirectoryNodes } from "../deployments/look-up.ts";

export interface Scope {
  /** The name of the quota: a namespace or a pattern. */
  readonly selector: string;
  /** The namespace of the request. The deployments of all others are counted as `NAMESPACE/NAME`. */
  readonly home: string;
}

export interface ScopePorts {
  readonly directory: Pick<Directory, "get">;
  readonly discovery: Discovery;
  readonly namespaces: Pick<Namespaces, "existing" | "confirm">;
}

/** Returns the namespaces of a scope, and the unresponsive nodes that may know of further ones. */
export async function namespacesIn(
  { directory, discovery, namespaces }: ScopePorts,
  { selector }: Scope,
): Promise<{ readonly names: readonly string[]; readonly unreachable: readonly string[] }> {
  if (!isPattern(selector)) return { names: [selector], unreachable: [] };
  const { entries, ...read } = await directory.get(namespacesRef);
  const all = new Set([...withoutFreed(entries), ...namespaces.existing].map(({ name }) => name));
  return {
    names: [...all].filter((name) => selects(selector, name)),
    unreachable: missingDirectoryNodes(discovery, namespacesRef.key, read),
  };
}

export function nameIn({ home }: Scope, namespace: string | undefined, name: string): string {
  return namespace === undefined || namespace === home ? name : `${namespace}/${name}`;
}

export function reservationsIn(
  scope: Scope,
  namespace: string | undefined,
  volumes: readonly VolumeReservation[],
): readonly VolumeReservation[] {
  return volumes.map((one) =>
    one.owner === undefined ? one : { ...one, owner: nameIn(scope, namespace, one.owner) },
  );
}
