/**
 * IDs and labels of containers and network endpoints. A restarted agent uses these IDs and labels to find the
 * promise that owns each container and endpoint.
 */
import {
  containerLabel,
  deploymentLabel,
  logLabels,
  promiseLabel,
  replicaLabel,
} from "../../../model/container/labels.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";

export const attemptLabel = "muster.attempt";

const nameCharactersMax = 63;

/**
 * Returns the ID of a replica's network endpoint: `name-replica-hash`. The 64-bit hash of the promise ID
 * makes the endpoint ID unique on the node.
 */
export function endpointIdOf(terms: PromiseTerms): string {
  const safe = terms.name
    .toLowerCase()
    .replace(/[^a-z0-9-]/g, "-")
    .replace(/^-+/, "")
    .slice(0, nameCharactersMax);
  return `${safe === "" ? "x" : safe}-${terms.replica}-${hash64(terms.id)}`;
}

/**
 * Returns a container id built from the endpoint id, the container's index in the template, and the attempt.
 * Every run has a different id.
 */
export function containerIdOf(terms: PromiseTerms, index: number, attempt: number): string {
  return containerIdAt(endpointIdOf(terms), index, attempt);
}

export function containerIdAt(endpointId: string, index: number, attempt: number): string {
  return `${endpointId}-${index}-${attempt}`;
}

export function containerLabels(
  terms: PromiseTerms,
  container: string,
  attempt: number,
): Readonly<Record<string, string>> {
  return {
    [promiseLabel]: terms.id,
    [containerLabel]: container,
    [attemptLabel]: String(attempt),
    [deploymentLabel]: `${terms.namespace}/${terms.name}`,
    [replicaLabel]: String(terms.replica),
    ...logLabels(terms, container),
  };
}

/** The promise, container and attempt that a runtime container belongs to. */
export interface ContainerOwner {
  readonly promise: PromiseId;
  /** The container's name in the template. */
  readonly container: string;
  readonly attempt: number;
}

/** Parses a container's labels. Returns undefined if the supervisor did not create the container. */
export function ownerOf(labels: Readonly<Record<string, string>>): ContainerOwner | undefined {
  const promise = labels[promiseLabel];
  const container = labels[containerLabel];
  const attempt = Number(labels[attemptLabel]);
  if (promise === undefined || container === undefined || !Number.isSafeInteger(attempt)) return undefined;
  return { promise, container, attempt };
}

/** FNV-1a, 64 bits, as 16 hex digits. */
function hash64(text: string): string {
  let hash = 0xcbf29ce484222325n;
  for (let i = 0; i < text.length; i++) {
    hash ^= BigInt(text.charCodeAt(i));
    hash = BigInt.asUintN(64, hash * 0x100000001b3n);
  }
  return hash.toString(16).padStart(16, "0");
}
