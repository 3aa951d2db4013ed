/** The objects in documents. A document's content is read only if its kind is needed and its ETag has changed. */
import type { MusterClient } from "../../../../client/muster-client.ts";
import { Leases } from "../../../../kubernetes/objects/leases.ts";
import { objectInDocument, objectKeyOf } from "../../../../kubernetes/objects/records.ts";
import type { StoredObject } from "../../../../kubernetes/objects/stored-object.ts";
import type { DocumentKey, DocumentView } from "../../../../model/storage/document.ts";
import type { DocumentLine } from "../../../../model/watch/stream.ts";
import { readEach, Slots } from "./slots.ts";

export class DocumentCache {
  readonly slots = new Slots<
    { readonly etag: string; readonly stored: StoredObject | undefined },
    DocumentView
  >();
  readonly #client: MusterClient;
  readonly #onChange: (namespace: string) => void;

  constructor(client: MusterClient, onChange: (namespace: string) => void) {
    this.#client = client;
    this.#onChange = onChange;
  }

  objects(kind: string, namespace: string | undefined): readonly StoredObject[] {
    return this.slots
      .in(namespace)
      .flatMap(({ value }) => (value?.stored?.object.kind === kind ? [value.stored] : []));
  }

  receive(line: DocumentLine): void {
    this.slots.named(line.document).watched = "is" in line ? line.is : undefined;
  }

  /** Returns the documents for which the watch has another state. */
  outdated(kind: string, namespace: string | undefined): readonly DocumentKey[] {
    return this.slots
      .in(namespace)
      .filter(({ key, value, watched }) => value?.etag !== watched?.etag && objectKeyOf(key)?.kind === kind)
      .map(({ key }) => key);
  }

  async read(key: DocumentKey): Promise<void> {
    const readMs = performance.now();
    const object = objectKeyOf(key);
    const isLease = object?.kind === "Lease";
    const lease = isLease ? await new Leases(this.#client).get(object) : undefined;
    const document = isLease ? undefined : await this.#client.documents.get(key);
    const etag = lease?.revision.toString() ?? document?.etag;
    const slot = this.slots.at(key);
    if (readMs < slot.readMs) return;
    slot.readMs = readMs;
    if (slot.value?.etag === etag) return;
    slot.value =
      etag === undefined ? undefined : { etag, stored: document ? objectInDocument(document) : lease };
    this.#onChange(key.namespace);
  }

  /** Brings all documents of a kind up to date. Rejects if one of them is unavailable. */
  async readAll(kind: string, namespace: string | undefined): Promise<void> {
    const source = kind === "Lease" ? new Leases(this.#client) : this.#client.documents;
    const listed = (await source.list(namespace)).filter((one) => objectKeyOf(one)?.kind === kind);
    const etags = new Map(listed.map((one) => [this.slots.at(one), one.etag]));
    // A known document that the list lacks is read too, because only its own record proves a deletion.
    const changed = this.slots.in(namespace).filter((slot) => {
      const { key, value, watched } = slot;
      return etags.has(slot)
        ? value === undefined || value.etag !== etags.get(slot)
        : (value ?? watched) && objectKeyOf(key)?.kind === kind;
    });
    await readEach(changed, ({ key }) => this.read(key));
  }
}
