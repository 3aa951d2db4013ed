/**
 * The step that turns Kubernetes objects into document and deployment declarations. A workload's spec depends
 * on the objects that the fleet already has. The code in `kubernetes/` loads only if it has work to do.
 */
import type { MusterClient } from "../client/muster-client.ts";
import type { FileMessage } from "../kubernetes/files/file-object.ts";
import type { NamespaceSnapshot } from "../kubernetes/objects/snapshot.ts";
import { formatPlace } from "../manifest/manifest.ts";
import { deploymentName, type DeploymentSpec } from "../model/deployment/spec.ts";
import type { Declared, Key, Resolved } from "./declared.ts";
import { requireRole } from "./deployments/permission-check.ts";
import type { ApplyOptions } from "./kind.ts";
import type { SeveralWrites } from "./batch-writes.ts";
import { ignoreRefusal, ProblemError } from "../model/problems/problem.ts";

export interface ResolveOptions extends ApplyOptions {
  readonly isPlan?: boolean;
}

/** Changes nothing. Without a client, resolves against an empty fleet. Throws if an object is refused. */
export async function resolveObjects(
  client: MusterClient | undefined,
  { kubernetes, ...declared }: Declared,
  options: ResolveOptions,
): Promise<Declared> {
  if (kubernetes === undefined) return declared;
  if (client !== undefined) await requireRole(client, "editor", "applying Kubernetes objects");
  const { withObjects } = await import("./kubernetes/resolve.ts");
  const result = await withObjects(client, declared, kubernetes, options);
  await options.onMessages?.(result.resolved.messages);
  return result;
}

/** Updates each workload whose objects were deleted, or changed by a concurrent writer. Returns the errors. */
export async function reconcileNamespaces(
  client: MusterClient,
  namespaces: readonly string[],
): Promise<readonly unknown[]> {
  if (namespaces.length === 0) return [];
  return (await import("./kubernetes/writes.ts")).reconcileEach(client, namespaces);
}

/** Moves the data of the claims that workloads wait for. This precedes pruning, which waits for those workloads. */
export async function withClaimData(
  client: MusterClient,
  { resolved }: Declared,
  written: SeveralWrites,
): Promise<SeveralWrites> {
  if (written.refusals.length > 0 || !resolved?.workloads.values().some(({ data }) => data)) return written;
  const deleted = written.writes.flatMap(({ key, end }) => (end === "deleted" ? deploymentName(key) : []));
  // GitOps postpones the pruning that the specs assume.
  if (!resolved.claimUsers.isSubsetOf(new Set(deleted))) return written;
  return (await import("./kubernetes/writes.ts")).withMovedData(client, resolved, written);
}

/** Adds to each breach in a quota error the position of the first workload that it names. */
export function withWorkloadPlaces(
  error: ProblemError,
  namespace: string,
  resolved: Resolved | undefined,
): ProblemError {
  if (resolved === undefined || error.problem.places === undefined) return error;
  const places = error.problem.places.map((breach) => {
    const [place] = breach.message
      .split(/[ ,]/)
      .flatMap((word) => resolved.workloads.get(`${namespace}/${word}`)?.place ?? []);
    return { ...place, ...breach };
  });
  return new ProblemError({ ...error.problem, places });
}

/** Formats a message without its severity. */
export function formatMessage({ message, path, ...place }: FileMessage): string {
  return [place.file && formatPlace(place), path, message].filter(Boolean).join(": ");
}

/** Throws if a StatefulSet needs one of the claims among the `removed` deployments and documents. */
export async function refuseClaimRemoval(
  client: MusterClient,
  removed: readonly Key[],
  written: readonly DeploymentSpec[] = [],
): Promise<void> {
  const claims = removed.filter(({ name }) => /^PersistentVolumeClaim\..*-\d+$/.test(name));
  for (const namespace of new Set(claims.map((key) => key.namespace))) {
    const { checkRemovedClaims } = await import("./kubernetes/removed-claims.ts");
    await checkRemovedClaims(client, namespace, removed, written);
  }
}

/**
 * Precedes writes that may take workloads from claims. Returns the step after those writes, which ties each claim
 * that has lost its last workload to its data. The deletion of a claim removes no other data.
 */
export async function prepareClaimRecords(
  client: MusterClient,
  namespaces: readonly string[],
): Promise<() => Promise<void>> {
  const snapshots: NamespaceSnapshot[] = [];
  for (const namespace of new Set(namespaces)) {
    const documents = (await client.documents.list(namespace).catch(ignoreRefusal)) ?? [];
    if (!documents.some(({ name }) => name.startsWith("PersistentVolumeClaim."))) continue;
    const { readNamespace } = await import("../kubernetes/objects/snapshot.ts");
    const before = await readNamespace(client, namespace, { skipsHelmReleases: true }).catch(ignoreRefusal);
    if (before !== undefined) snapshots.push(before);
  }
  return async () => {
    for (const before of snapshots) {
      const { ClaimDeletion } = await import("../kubernetes/claims/deletion.ts");
      await (await ClaimDeletion.open(client, before.namespace).catch(ignoreRefusal))?.recordLeftData(before);
    }
  };
}
