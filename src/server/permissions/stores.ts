/**
 * Wraps the store API for a caller who is not an operator. Only `list` checks the namespace here. All other
 * requests have the namespace in their URL path, which the endpoint has already checked.
 */
import { configStoreName } from "../../model/storage/config.ts";
import { viewProblem } from "../../model/permissions/confinement.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { hasNamespace, type Caller } from "../../model/permissions/caller.ts";
import { isOwn, isSelfOnly } from "../../model/permissions/program.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import {
  leaseStoreName,
  reservationOf,
  sharedKeyPrefix,
  pauseKey,
  removalMarkerKey,
  type StoreKey,
} from "../../model/storage/store.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { refusalFor, requirePermission } from "./forbidden-errors.ts";
import { csiKeyPrefix, csiStoreName } from "../../model/storage/csi.ts";
import { backupArgumentsKey } from "../../model/storage/ended-backups.ts";
import type { WatchLine } from "../../model/watch/stream.ts";

export const isConfigValue = (line: WatchLine): boolean =>
  "value" in line && line.value.split("/")[1] === configStoreName;

export function storesFor({ stores: api, deployments }: NodeApi, caller: Caller): NodeApi["stores"] {
  const refuse = (message: string): never => {
    throw new ProblemError(refusalFor(caller, { code: "forbidden", message }));
  };
  /**
   * Rejects direct access to the store that holds a namespace's configs and secrets. A write to that store
   * could change the files of deployments that only operators may change.
   */
  const checkNotConfigStore = (store: StoreKey): StoreKey =>
    store.name === configStoreName
      ? refuse(
          `the store ${store.name} holds the configs and secrets of its namespace, and using it directly requires the operator role`,
        )
      : store;
  /** A forged record would mount or delete a volume of another namespace. Without `key`, all keys count. */
  const checkNotCsiRecord = (store: StoreKey, key = csiKeyPrefix): StoreKey =>
    store.name === csiStoreName && key.startsWith(csiKeyPrefix)
      ? refuse(
          `the store ${store.name} holds the records of CSI volumes, and using them directly requires the operator role`,
        )
      : store;
  const checkNotReserved = async (store: StoreKey, key: string): Promise<StoreKey> => {
    const reservation = await api.get(store, reservationOf(key), {});
    const owner = reservation.ok
      ? await deployments.inspect({ ...store, name: new TextDecoder().decode(reservation.value.bytes) })
      : reservation;
    if (!owner.ok && owner.error.code !== "not-found") throw new ProblemError(owner.error);
    if (!owner.ok || viewProblem(owner.value) === undefined) return store;
    return refuse(
      `${key.slice(sharedKeyPrefix.length)} is in use by ${deploymentName(owner.value)}, which only an operator may change`,
    );
  };
  /**
   * Rejects access to a store that belongs to Muster or to a program. Both act on the store's contents, with
   * permissions that an editor may lack. `written` is the key being written.
   */
  const checkNotProtected = async (store: StoreKey, written?: string): Promise<StoreKey> => {
    checkNotConfigStore(store);
    if (written !== undefined) checkNotCsiRecord(store, written);
    if (written === removalMarkerKey)
      return refuse(`only an operator may write or remove the key ${written}`);
    if (store.name === leaseStoreName && written?.startsWith(sharedKeyPrefix))
      return checkNotReserved(store, written);
    if (isOwn(caller, store)) return store;
    // `muster ps` advises operators to install the backup add-on with these arguments.
    if (written === backupArgumentsKey)
      return refuse(`only an operator may write or remove the key ${written}`);
    const name = deploymentName(store);
    const owner = await deployments.inspect(store);
    if (!owner.ok && owner.error.code === "not-found") return store;
    if (!owner.ok)
      return refuse(
        `cannot determine whether the store ${name} belongs to a program, so this requires the operator role`,
      );
    const scope = owner.value.spec.template.api;
    if (scope === undefined || (scope === "namespace" && written === pauseKey)) return store;
    return refuse(
      `this store belongs to the program ${name}: changing it, taking its locks and reading its secrets require the operator role`,
    );
  };
  return {
    async list(namespace) {
      requirePermission(caller, "look", namespace);
      return (await api.list(namespace))
        .filter((store) =>
          isSelfOnly(caller) ? isOwn(caller, store) : hasNamespace(caller, store.namespace),
        )
        .map((store) => {
          const { bytes: _, ...withoutSize } = store;
          return store.name === configStoreName ? withoutSize : store;
        });
    },
    // The list of the config store would show the length of each secret.
    values: async (store, ...args) => api.values(checkNotConfigStore(store), ...args),
    async get(store, key, ...args) {
      const read = await api.get(checkNotCsiRecord(checkNotConfigStore(store), key), key, ...args);
      if (!read.ok || !read.value.secret) return read;
      // A viewer gets here with `publicStatusKey`.
      if (!isOwn(caller, store)) requirePermission(caller, "reveal", store.namespace);
      await checkNotProtected(store);
      return read;
    },
    lock: async (store, ...args) => api.lock(await checkNotProtected(store), ...args),
    // No permission check is needed, because the request requires the secret holder ID, which only a
    // successful `lock` returns. A check would also need a directory lookup, so the lock's lease would expire
    // whenever the directory is unavailable.
    confirmLock: (...args) => api.confirmLock(...args),
    unlock: async (store, ...args) => api.unlock(await checkNotProtected(store), ...args),
    put: async (store, value, ...rest) => api.put(await checkNotProtected(store, value.key), value, ...rest),
    remove: async (store, key, ...rest) => api.remove(await checkNotProtected(store, key), key, ...rest),
    async delete(store, ...args) {
      // The removal of a namespace's last secret leaves the store behind.
      const found = store.name === configStoreName ? await api.values(store, {}) : undefined;
      const isEmpty = found?.ok === true && found.value.values.length === 0;
      return api.delete(isEmpty ? store : await checkNotProtected(store), ...args);
    },
    recover: async (store, ...args) =>
      api.recover(await checkNotProtected(checkNotCsiRecord(store)), ...args),
    saved: () => refuse("this requires the operator role"),
  };
}
