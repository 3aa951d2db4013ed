/** The documents module, which serves requests for documents on any node. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { DocumentsApi, DocumentWriteOptions } from "../../api/documents.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { type Outcome, ok, refused } from "../../model/outcome.ts";
import { documentViewOf } from "../../model/storage/document-cohort.ts";
import {
  formatDocument,
  type Document,
  type SavedDocument,
  isDocument,
  type DocumentKey,
  type DocumentSpec,
  type DocumentView,
} from "../../model/storage/document.ts";
import { liveRecord, lookUp } from "../requests/deployments/look-up.ts";
import { lookUpDocument, voterNamesOf, type DocumentsPorts } from "./document-lookup.ts";
import { readFromCohort, serveDocumentReads, type MemberRead, type Part } from "./document-members.ts";
import { damagedDocument, noDocument, unavailableDocument } from "./document-messages.ts";
import { DocumentWrites } from "./document-writes.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { indexCheck, listedRecord } from "../requests/deployments/complete-list.ts";
import { noLeader } from "../requests/deployments/no-leader.ts";
import type { ReadOptions } from "../../api/reads.ts";
import { awaitFleet } from "../cohorts/routing/patient-read.ts";

/** Each lookup can return a record of 128 KiB, and the transport drops messages when its queue is full. */
const listConcurrency = 16;

export class Documents implements DocumentsApi {
  readonly #ports: DocumentsPorts;
  readonly #writes: DocumentWrites;

  constructor(ports: DocumentsPorts) {
    this.#ports = ports;
    this.#writes = new DocumentWrites(ports);
    serveDocumentReads(ports);
  }

  async list(namespace: string | undefined, options?: ReadOptions): Promise<readonly DocumentView[]> {
    const { directory, cohortMembers } = this.#ports;
    // The list of all namespaces has what the live nodes know, so that the last machine can write a backup.
    const isComplete = namespace !== undefined;
    const ids = new Set(
      await directory.documentsOf(namespace, isComplete ? indexCheck(this.#ports) : undefined),
    );
    for (const { record } of await cohortMembers.allCreated())
      if (isDocument(record) && (namespace ?? record.namespace) === record.namespace)
        ids.add(record.deployment);
    const views: DocumentView[] = [];
    const rest = ids.values();
    const work = async (): Promise<void> => {
      for (const id of rest) {
        const record = isComplete
          ? await listedRecord(this.#ports, id)
          : (await lookUp(this.#ports, id)).record;
        const view = await this.#viewOf(record, options);
        if (view !== undefined) views.push(view);
      }
    };
    await Promise.all(Array.from({ length: listConcurrency }, work));
    return views.sort((a, b) => (deploymentName(a) < deploymentName(b) ? -1 : 1));
  }

  async get(key: DocumentKey, options?: ReadOptions): ReturnType<DocumentsApi["get"]> {
    const stored = await this.#stored(key, options);
    if (!stored.ok) return stored;
    const { document, isStale } = stored.value;
    const missing =
      document.secret && (await this.#ports.secretKeys.fetchKeyOf(document.content, formatDocument(key)));
    if (missing) return refused(missing);
    const content = document.secret === true ? this.#ports.seal.open(document.content) : document.content;
    return content === undefined
      ? refused(damagedDocument(key))
      : ok({ ...document, content, ...(isStale && { isStale }) });
  }

  async saved(key: DocumentKey): ReturnType<DocumentsApi["saved"]> {
    const stored = await this.#stored(key);
    if (!stored.ok) return stored;
    const { document, epoch, isStale } = stored.value;
    const { etag: _etag, ...spec } = document;
    return ok({ document: { ...spec, epoch }, isStale });
  }

  restore(saved: SavedDocument): Promise<Outcome<unknown, Problem>> {
    return this.#writes.restore(saved);
  }

  async put(spec: DocumentSpec, options: DocumentWriteOptions): ReturnType<DocumentsApi["put"]> {
    if (spec.secret !== true) return this.#writes.put(spec, options);
    const stale = await this.#ports.secretKeys.refresh();
    if (stale !== undefined) return refused(stale);
    const before = this.#ports.seal.isRotated ? await this.#stored(spec) : undefined;
    const seal = this.#ports.seal.reusing(before?.ok === true ? [before.value.document.content] : []);
    // Content that already looks sealed is sealed again. Otherwise `get` would decrypt any secret of the fleet.
    const content = seal.seal(spec.content, `document ${deploymentName(spec)}`);
    return this.#writes.put({ ...spec, content }, options);
  }

  delete(key: DocumentKey, options: DocumentWriteOptions): ReturnType<DocumentsApi["delete"]> {
    return this.#writes.delete(key, options);
  }

  async ofVersions(key: DeploymentKey, options?: ReadOptions): ReturnType<DocumentsApi["ofVersions"]> {
    const living = await liveRecord(this.#ports, key);
    if (!living.ok) return living;
    const read = await this.#read(living.value, "versions", options);
    return read === undefined ? refused(await noLeader(this.#ports, living.value)) : ok(read.versions ?? []);
  }

  async #stored(
    key: DocumentKey,
    options?: ReadOptions,
  ): Promise<Outcome<MemberRead & { readonly document: Document }, Problem>> {
    await awaitFleet(this.#ports);
    const found = await lookUpDocument(this.#ports, key);
    if (!found.ok) return found;
    const { record } = found.value;
    if (record?.deleted !== false) return refused(noDocument(key));
    const read = await this.#read(record, "content", options);
    if (read === undefined) return refused(unavailableDocument(key, await voterNamesOf(this.#ports, record)));
    if (read.isDeleted) return refused(noDocument(key));
    const { document } = read;
    return document === undefined ? refused(damagedDocument(key)) : ok({ ...read, document });
  }

  async #viewOf(record: CohortRecord | undefined, options?: ReadOptions): Promise<DocumentView | undefined> {
    if (record?.deleted !== false) return undefined;
    const read = await this.#read(record, "metadata", options);
    if (read?.isDeleted === true) return undefined;
    if (read?.document !== undefined) return documentViewOf(read.document);
    return { namespace: record.namespace, name: record.documentName ?? record.name };
  }

  /** Reads from the cohort, or from its successor if the cohort was just deleted or recovered. */
  async #read(record: CohortRecord, part: Part, options?: ReadOptions): Promise<MemberRead | undefined> {
    const first = await readFromCohort(this.#ports, record, part, () =>
      this.#ports.recovery.forgotten(record),
    );
    if (first?.isDeleted === false && !first.isStale) return first;
    const published = await this.#ports.directory.cohortRecordOf(record.deployment);
    const next = published && ((await this.#ports.ancestors.withQuorum(published)) ?? published);
    const isSucceeded = next?.deleted === false && next.group !== record.group;
    const later = isSucceeded ? await readFromCohort(this.#ports, next, part) : first;
    const read = later ?? (first?.isDeleted === false ? first : undefined);
    if (read?.isStale !== false) options?.onStale?.();
    return read;
  }
}
