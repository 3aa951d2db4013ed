/**
 * Restricts snapshots to a caller's namespaces. `isConfined` makes the agent refuse the data of deployments that
 * only operators may change.
 */
import type { SnapshotRequester, SnapshotsApi } from "../../api/snapshots.ts";
import { hasNamespace, type Caller } from "../../model/permissions/caller.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { refusalFor, requirePermission } from "./forbidden-errors.ts";
import { inCallerNamespaces } from "./namespace-filters.ts";

export function snapshotsFor(api: SnapshotsApi, caller: Caller, refuse: () => never): SnapshotsApi {
  async function change<T>(
    targets: readonly { readonly namespace: string }[],
    request: () => Promise<T>,
  ): Promise<T> {
    for (const { namespace } of targets) requirePermission(caller, "change", namespace);
    try {
      return await request();
    } catch (error) {
      throw error instanceof ProblemError ? new ProblemError(refusalFor(caller, error.problem)) : error;
    }
  }
  return {
    async list(selection) {
      requirePermission(caller, "look", selection.namespace);
      const { snapshots, operations, ...rest } = await api.list(selection);
      return {
        ...rest,
        snapshots: snapshots.filter(({ of }) => hasNamespace(caller, of.namespace)),
        operations: inCallerNamespaces(caller, operations),
      };
    },
    async operation(key) {
      requirePermission(caller, "look", key.namespace);
      return api.operation(key);
    },
    take: (request, requester) => change([request.of], () => api.take(request, confined(requester))),
    restore: (request, requester) =>
      change([request.snapshot, request.into], () => api.restore(request, confined(requester))),
    cancel: (key, requester) => change([key], () => api.cancel(key, confined(requester))),
    remove: (key, requester) => change([key], () => api.remove(key, confined(requester))),
    // A job that mounts an import needs an operator.
    beginImport: (request, requester) =>
      request.archive === undefined
        ? refuse()
        : change([request.of], () => api.beginImport(request, confined(requester))),
    writeArchive: (key, archive, requester) =>
      change([key], () => api.writeArchive(key, archive, confined(requester))),
    readArchive: (key, requester) => change([key], () => api.readArchive(key, confined(requester))),
    finishImport: refuse,
  };
}

function confined(requester: SnapshotRequester): SnapshotRequester {
  return { ...requester, isConfined: true };
}
