/** Creation, change and deletion of documents. Secret content arrives here already sealed. */
import type { DocumentsApi, DocumentWriteOptions } from "../../api/documents.ts";
import type { WriteResponse } from "../../api/writes.ts";
import type { UserChange } from "../../core/cohort/log/commands.ts";
import { defined } from "../../model/assert.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { byField } from "../../model/cohort/event.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { givenUpProblem, type Problem } from "../../model/problems/problem.ts";
import {
  cohortSpecOf,
  documentTemplateHash as templateHash,
  storedDocumentOf,
} from "../../model/storage/document-cohort.ts";
import {
  type SavedDocument,
  documentsMax,
  type DocumentKey,
  type DocumentSpec,
} from "../../model/storage/document.ts";
import { pause } from "../../ports/clock.ts";
import { documentCohortName } from "../../wire/encoding/digest.ts";
import { bootstrapCohort } from "../bootstrap/bootstrap-node.ts";
import { requestChange } from "../cohorts/routing/change-request.ts";
import { callLeaderForUser } from "../cohorts/routing/leader-route.ts";
import { documentIndexRefOf } from "../fleet/directory/cohort-records.ts";
import { KeyedMutex } from "../turn/keyed-mutex.ts";
import { documentIdOf, lookUpDocument, voterNamesOf, type DocumentsPorts } from "./document-lookup.ts";
import { readFromCohort } from "./document-members.ts";
import { documentChanged, documentExists, tooManyDocuments, unconfirmedWrite } from "./document-messages.ts";
import { documentTransferMs } from "../../model/deployment/template-document.ts";
import { mayRespond } from "../cohorts/views/deployment-views.ts";
import { lookUp } from "../requests/deployments/look-up.ts";
import { locatedView } from "../cohorts/views/located-view.ts";

type Written = Outcome<Pick<WriteResponse, "changed">, Problem>;

/** A write is retried for this long, which outlasts a recovery after quorum loss with default settings. */
const retryTimeoutMs = 15_000;
const retryPauseMs = 100;
const transientCodes: ReadonlySet<Problem["code"]> = new Set(["conflict", "no-steward", "no-quorum"]);

export class DocumentWrites {
  readonly #ports: DocumentsPorts;
  /** Serializes this node's writes of each document. Two concurrent requests would create two cohorts. */
  readonly #writes = new KeyedMutex();

  constructor(ports: DocumentsPorts) {
    this.#ports = ports;
  }

  async put(stored: DocumentSpec, options: DocumentWriteOptions): ReturnType<DocumentsApi["put"]> {
    const spec = cohortSpecOf(stored, documentCohortName(stored.name));
    const { ifMatch, createOnly = false } = options;
    const documentDigest = digestIn(ifMatch);
    const basis = documentDigest === undefined ? undefined : { templateHash, replicas: 0, documentDigest };
    const change = { kind: "declare", spec, templateHash, createOnly, ...omitUndefined({ basis }) } as const;
    const written = await this.#retried(stored, options, async (record) => {
      if (record?.deleted === false) return this.#change(stored, record, change, options);
      if (ifMatch !== undefined) return refused(documentChanged(stored));
      if (await this.#isFull(stored.namespace)) return refused(tooManyDocuments(stored));
      return this.#create(stored, spec, (record?.epoch ?? 0) + 1, options);
    });
    if (!written.ok) return written;
    return ok({ etag: defined(storedDocumentOf(spec), "the document").etag, changed: written.value.changed });
  }

  delete(key: DocumentKey, options: DocumentWriteOptions): Promise<Written> {
    const change = {
      kind: "delete",
      ...omitUndefined({ documentDigest: digestIn(options.ifMatch) }),
    } as const;
    const absent = options.ifMatch === undefined ? ok({ changed: false }) : refused(documentChanged(key));
    return this.#retried(key, options, async (record) => {
      if (record?.deleted !== false) return absent;
      if (options.ifMatch === undefined && (await this.#isLost(record))) {
        await this.#ports.directory.publish({ ...record, version: record.version + 1, deleted: true });
        return ok({ changed: true });
      }
      const written = await this.#change(key, record, change, options);
      return written.ok ? ok({ changed: written.value.changed }) : written;
    });
  }

  /** Creates the document in a later epoch than the saved one, unless an interrupted restore already has. */
  restore(saved: SavedDocument): Promise<Written> {
    const id = documentIdOf(saved);
    return this.#writes.run(id, async () => {
      const { record } = await lookUp(this.#ports, id);
      if ((record?.epoch ?? 0) > saved.epoch) return ok({ changed: false });
      const spec = cohortSpecOf(saved, documentCohortName(saved.name));
      return this.#create(saved, spec, saved.epoch + 1, { requestId: "restore" });
    });
  }

  /** Returns whether no live node has the content, so that the cohort cannot be recovered. */
  async #isLost(record: CohortRecord): Promise<boolean> {
    if (record.declaration !== undefined) return false;
    const view = await locatedView(this.#ports, record.voters);
    return (
      view.failed.length === 0 &&
      !record.voters.some((node) => mayRespond(view, node)) &&
      (await readFromCohort(this.#ports, record, "metadata")) === undefined
    );
  }

  /** Calls `write` with the current directory record, and again after a race or while no leader responds. */
  #retried(
    key: DocumentKey,
    { isGivenUp }: DocumentWriteOptions,
    write: (record: CohortRecord | undefined) => Promise<Written>,
  ): Promise<Written> {
    const { clock } = this.#ports;
    const deadline = clock.now() + retryTimeoutMs;
    return this.#writes.run(documentIdOf(key), async () => {
      for (let attempt = 1; ; attempt++) {
        const found = await lookUpDocument(this.#ports, key);
        if ((await isGivenUp?.()) === true) return refused(givenUpProblem);
        const written = found.ok ? await write(found.value) : found;
        if (written.ok || !transientCodes.has(written.error.code) || clock.now() >= deadline) return written;
        await pause(clock, attempt * retryPauseMs);
      }
    });
  }

  /** Prefers the local copy of the index, because fetching it for each creation has quadratic cost. */
  async #isFull(namespace: string): Promise<boolean> {
    const { directory } = this.#ports;
    const ref = documentIndexRefOf(namespace);
    const isLocal = directory.directoryNodesOf(ref.key).includes(this.#ports.peers.self);
    const entries = isLocal ? directory.heldEntries(ref) : (await directory.get(ref)).entries;
    return entries.filter(({ isPresent }) => isPresent).length >= documentsMax;
  }

  async #create(
    key: DocumentKey,
    spec: DeploymentSpec,
    epoch: number,
    { requestId, by }: DocumentWriteOptions,
  ): Promise<Written> {
    const request = { deployment: documentIdOf(key), spec, templateHash, epoch, requestId };
    const created = await bootstrapCohort(this.#ports, { ...request, volunteers: undefined, ...byField(by) });
    // In a small fleet, a bootstrap does not wait for the directory (rule F2). Lists and the last surviving
    // machine depend on the index, so wait for it here.
    const member = created.ok ? await this.#ports.cohortMembers.createdOf(request.deployment) : undefined;
    if (member?.record.epoch === epoch) await this.#ports.directory.confirm(member.record);
    return created;
  }

  async #change(
    key: DocumentKey,
    record: CohortRecord,
    change: UserChange,
    { requestId, by }: DocumentWriteOptions,
  ): Promise<Written> {
    const request = { group: record.group, requestId, change, ...byField(by) };
    const transferMs = change.kind === "declare" ? documentTransferMs(change.spec.template) : 0;
    const response = await callLeaderForUser(this.#ports, record, (node, timeoutMs) =>
      requestChange(this.#ports.peers, node, request, timeoutMs + transferMs),
    );
    if (!response.ok) return refused(unconfirmedWrite(key, await voterNamesOf(this.#ports, record)));
    const written = response.value;
    if (written.ok) return written;
    const { code } = written.error;
    if (code === "changed") return refused(documentChanged(key));
    // The cohort is deleted. The next attempt finds its tombstone, or a new document of the same name.
    if (code === "not-found") return refused({ ...documentChanged(key), code: "conflict" });
    return code === "already-exists" ? refused(documentExists(key)) : written;
  }
}

function digestIn(ifMatch: string | undefined): string | undefined {
  return ifMatch === "*" ? undefined : ifMatch?.replaceAll('"', "");
}
