/**
 * Stores Leases as values of a key-value store. Unlike a document, a value needs a majority, and its version
 * allows an exact compare-and-set. That version is the Lease's resourceVersion.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { valueAt } from "../schema/json.ts";
import { hasCode, ProblemError, type Problem } from "../../model/problems/problem.ts";
import { type DocumentSpec, type DocumentKey } from "../../model/storage/document.ts";
import { reservationOf, sharedKeyPrefix, type StoreKey } from "../../model/storage/store.ts";
import { keyOf, type ObjectKey } from "../object.ts";
import { podApiName } from "../pod-api/tokens.ts";
import { objectKeyOf, documentKeyOf, formatRecord, objectInDocument } from "./records.ts";
import type { ObjectRecord, ObjectStore, ObjectWrite, StoredObject, WriteOptions } from "./stored-object.ts";
import { findDeployment } from "./snapshot.ts";
import { viewProblem } from "../../model/permissions/confinement.ts";

const attemptsMax = 10;

export function leaseStoreOf(namespace = ""): StoreKey {
  return { namespace, name: podApiName };
}

export class Leases implements Pick<ObjectStore, "get" | "write" | "delete"> {
  readonly #client: MusterClient;
  readonly #stores: MusterClient["stores"];

  constructor(client: MusterClient) {
    this.#client = client;
    this.#stores = client.stores;
  }

  /** Returns an error if the key is that of a Lease that an operator-only workload has reserved. */
  async editorProblem(key: ObjectKey | undefined): Promise<Problem | undefined> {
    if (key?.kind !== "Lease") return undefined;
    const store = leaseStoreOf(key.namespace);
    const value = await this.#stores.get(store, reservationOf(sharedKeyPrefix + key.name));
    const owner =
      value && (await findDeployment(this.#client, { ...store, name: Buffer.from(value.bytes).toString() }));
    const message = `the Lease ${key.name} is in use by ${owner?.name}, which only an operator may change`;
    return owner && viewProblem(owner) && { code: "forbidden", message, next: "ask an operator" };
  }

  /** Lists the Leases in the form of documents, with the version as the ETag. */
  async list(namespace: string | undefined): Promise<readonly (DocumentKey & { readonly etag: string })[]> {
    if (namespace === undefined) {
      const stores = (await this.#stores.list()).filter(({ name }) => name === podApiName);
      return (await Promise.all(stores.map((store) => this.list(store.namespace)))).flat();
    }
    const listed = await this.#stores
      .values(leaseStoreOf(namespace), { prefix: sharedKeyPrefix })
      .catch((error: unknown) => {
        if (!hasCode(error, "not-found")) throw error;
      });
    return (listed?.values ?? []).map(({ key, version }) => ({
      ...documentKeyOf({ kind: "Lease", namespace, name: key.slice(sharedKeyPrefix.length) }),
      etag: String(version),
    }));
  }

  async get(key: ObjectKey): Promise<StoredObject | undefined> {
    const value = await this.#stores.get(leaseStoreOf(key.namespace), sharedKeyPrefix + key.name);
    const stored =
      value && objectInDocument({ ...documentKeyOf(key), content: Buffer.from(value.bytes).toString() });
    return stored && { ...stored, revision: value.version };
  }

  write(
    key: ObjectKey,
    update: (current: StoredObject | undefined) => ObjectRecord,
    { dryRun }: WriteOptions = {},
  ): Promise<ObjectWrite> {
    return this.#attempt(key, async (current) => {
      const sent = update(current);
      const { resourceVersion: _version, managedFields: _fields, ...metadata } = sent.object.metadata;
      const { uid = crypto.randomUUID(), creationTimestamp = new Date().toISOString().replace(/\.\d+/, "") } =
        current?.object.metadata ?? {};
      const record = {
        ...current,
        ...sent,
        object: { ...sent.object, metadata: { ...metadata, uid, creationTimestamp } },
      };
      const condition = current === undefined ? { ifAbsent: true } : { ifVersion: current.revision };
      const { version } = dryRun
        ? { version: current?.revision ?? 0 }
        : await this.#stores.put(
            leaseStoreOf(key.namespace),
            sharedKeyPrefix + key.name,
            formatRecord(record),
            condition,
          );
      return { stored: { ...record, revision: version }, isCreated: current === undefined, diagnostics: [] };
    });
  }

  delete(
    ...[key, { check, dryRun } = {}]: Parameters<ObjectStore["delete"]>
  ): Promise<ObjectWrite | undefined> {
    return this.#attempt(key, async (stored) => {
      if (stored === undefined) return undefined;
      check?.(stored);
      const problem = dryRun ? await this.editorProblem(key) : undefined;
      if (problem && (await this.#client.self()).role !== "operator") throw new ProblemError(problem);
      if (!dryRun)
        await this.#stores.remove(leaseStoreOf(key.namespace), sharedKeyPrefix + key.name, {
          ifVersion: stored.revision,
        });
      return { stored, isCreated: false, diagnostics: [] };
    });
  }

  /**
   * Merges the Lease of a manifest into the stored Lease. The document only records the manifest and its
   * application. Returns whether the Lease was written, which an unchanged manifest causes only if it is absent.
   */
  async applyDeclared(document: DocumentSpec, before: DocumentSpec | undefined): Promise<boolean> {
    const sent = objectKeyOf(document)?.kind === "Lease" ? objectInDocument(document)?.object : undefined;
    if (sent === undefined) return false;
    if (before?.content === document.content && (await this.get(keyOf(sent))) !== undefined) return false;
    await this.write(keyOf(sent), (current) => {
      if (current === undefined) return { object: sent };
      // A manifest has no resourceVersion, so it must not take the Lease from its holder.
      const spec = valueAt(current.object, "spec", "holderIdentity") ? current.object["spec"] : sent["spec"];
      return { object: { ...sent, spec } };
    });
    return true;
  }

  /** Deletes the Lease that a document's name stands for, if any. */
  async deleteDeclared(document: DocumentKey, isByEditor = false): Promise<void> {
    const key = objectKeyOf(document);
    // An editor can store a document for any Lease, in any application.
    if (isByEditor && (await this.editorProblem(key)) !== undefined) return;
    if (key?.kind === "Lease") await this.delete(key);
  }

  /** Runs a read-modify-write, and again after a concurrent write. */
  async #attempt<Result>(
    key: ObjectKey,
    change: (current: StoredObject | undefined) => Promise<Result>,
  ): Promise<Result> {
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      try {
        return await change(await this.get(key));
      } catch (error) {
        if (!hasCode(error, "changed")) throw error;
      }
    }
    throw new ProblemError({
      code: "changed",
      message: `other writers keep changing the Lease ${key.name}`,
      next: "try again",
    });
  }
}
