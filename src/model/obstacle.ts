/** What keeps replicas from a place, as their steward has found it. */
import { advise } from "./advice-words.ts";
import type { Advised } from "./advice.ts";
import type { DeploymentName } from "./ids.ts";

export type Obstacle =
  /** Replicas wait for the node that has their data. */
  | { readonly kind: "data-away"; readonly nodeName: string; readonly replicas: readonly number[] }
  | {
      readonly kind: "data-refused";
      readonly nodeName: string;
      readonly replicas: readonly number[];
      /** The node's own words. */
      readonly detail: string;
      /** Its labels or taints are against it: asking again changes nothing. */
      readonly isLasting: boolean;
    }
  /** An update waits, because an image cannot be had. `image` is the one that its registry lacks or refuses. */
  | { readonly kind: "no-image"; readonly nodeName: string; readonly image?: string; readonly detail: string }
  /** No node volunteers. `isLasting`: by their labels and taints none of the fleet would. */
  | { readonly kind: "no-place"; readonly reasons: readonly string[]; readonly isLasting: boolean };

/** Such as `replica 0 has its data on n2, which is without disk=big`. */
export function refusedDataWords({
  replicas,
  nodeName,
  detail,
  isLasting,
}: Extract<Obstacle, { readonly kind: "data-refused" }>): string {
  const who =
    replicas.length === 1 ? `replica ${replicas[0]} has its` : `${replicas.length} replicas have their`;
  return `${who} data on ${nodeName}, which ${isLasting ? "is" : "refuses:"} ${detail}`;
}

export function fitNodeWords(nodeName: string): string {
  return `change ${nodeName} or the declaration so that they fit`;
}

export function removeDataAdvice(nodeName: string): Advised {
  return advise`give the data up: ${{ kind: "list-volumes" }} names it, and ${{ kind: "remove-data", nodeName }} on ${nodeName} removes it`;
}

/** For data on a machine that is away. */
export function awayDataAdvice(deployment: DeploymentName, nodeName: string): Advised {
  return advise`start ${nodeName} again, or give the data up: ${{ kind: "forget-data", deployment, nodeName }}`;
}

export function waitingForDataWords({
  replicas,
  nodeName,
}: Extract<Obstacle, { readonly kind: "data-away" }>): string {
  const who = replicas.length === 1 ? `replica ${replicas[0]} waits` : `${replicas.length} replicas wait`;
  return `${who} for ${nodeName}, which has the data`;
}

export function waitingUpdateWords(details: readonly string[]): string {
  return `the update waits, and what runs goes on; ${details.join("; ")}`;
}
