/** Creation, change and deletion of documents. Secret content arrives here already sealed. */
import type { DocumentsApi, DocumentWriteOptions } from "../../api/documents.ts";
import type { WriteResponse } from "../../api/writes.ts";
import type { UserChange } from "../../core/cohort/log/commands.ts";
import { isRepeatAfterDeletion, refusalOfRepeat } from "../../core/cohort/lineages/inherited-requests.ts";
import { defined } from "../../model/assert.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { byField } from "../../model/cohort/event.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import {
  cohortSpecOf,
  documentTemplateHash as templateHash,
  storedDocumentOf,
} from "../../model/storage/document-cohort.ts";
import {
  type SavedDocument,
  documentsMax,
  formatDocument,
  type DocumentKey,
  type DocumentSpec,
} from "../../model/storage/document.ts";
import { documentCohortName } from "../../wire/encoding/digest.ts";
import { bootstrapCohort } from "../bootstrap/bootstrap-node.ts";
import { requestChange } from "../cohorts/routing/change-request.ts";
import { documentIndexRefOf } from "../fleet/directory/cohort-records.ts";
import { newNodeProblem } from "../requests/new-node.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { documentIdOf, lookUpDocument, voterNamesOf, type DocumentsPorts } from "./document-lookup.ts";
import { readFromCohort } from "./document-members.ts";
import { documentChanged, documentExists, tooManyDocuments, unconfirmedWrite } from "./document-messages.ts";
import { documentTransferMs } from "../../model/deployment/template-document.ts";
import { mayRespond } from "../cohorts/views/deployment-views.ts";
import { successionOfRestore, type Succession } from "../../core/bootstrap/succession.ts";
import type { LookedUp } from "../fleet/directory/directory.ts";
import { lookUp } from "../requests/deployments/look-up.ts";
import { successionOf } from "../bootstrap/succession.ts";
import { locatedView } from "../cohorts/views/located-view.ts";
import type { WithDeadline, WriteDeadline } from "../cohorts/routing/write-deadline.ts";
import {
  writeToCohort,
  writeToLeader,
  type CohortWrite,
  type RetryPolicy,
} from "../cohorts/routing/cohort-write.ts";

type Changed = Pick<WriteResponse, "changed">;
type Written = Outcome<Changed, Problem>;

/** A write is retried for this long, which outlasts a recovery after quorum loss with default settings. */
const retryTimeoutMs = 15_000;
const retryPauseMs = 100;
const transientCodes: ReadonlySet<Problem["code"]> = new Set(["conflict", "no-steward", "no-quorum"]);
const retry: RetryPolicy = ({ code }, attempt, elapsedMs) =>
  transientCodes.has(code) && elapsedMs < retryTimeoutMs ? attempt * retryPauseMs : undefined;

export class DocumentWrites {
  readonly #ports: DocumentsPorts;
  /** Serializes this node's writes of each document. Two concurrent requests would create two cohorts. */
  readonly #mutex = new KeyedMutex();

  constructor(ports: DocumentsPorts) {
    this.#ports = ports;
  }

  async put(stored: DocumentSpec, options: DocumentWriteOptions): ReturnType<DocumentsApi["put"]> {
    const spec = cohortSpecOf(stored, documentCohortName(stored.name));
    const { ifMatch, createOnly = false } = options;
    const documentDigest = digestIn(ifMatch);
    const basis = documentDigest === undefined ? undefined : { templateHash, replicas: 0, documentDigest };
    const change = { kind: "declare", spec, templateHash, createOnly, ...omitUndefined({ basis }) } as const;
    const written = await this.#write(stored, options, (timed) => ({
      ifPresent: (record) => this.#change(stored, record, change, timed),
      ifAbsent: async (lookedUp) => {
        if (ifMatch !== undefined) return refused(documentChanged(stored));
        const repeat = refusalOfRepeat(lookedUp.record, options.requestId);
        if (repeat !== undefined) return repeat;
        if (await this.#isFull(stored.namespace)) return refused(tooManyDocuments(stored));
        return this.#create(stored, spec, await successionOf(this.#ports, spec, lookedUp), timed);
      },
    }));
    if (!written.ok) return written;
    return ok({ etag: defined(storedDocumentOf(spec), "the document").etag, changed: written.value.changed });
  }

  delete(key: DocumentKey, options: DocumentWriteOptions): Promise<Written> {
    const change = {
      kind: "delete",
      ...omitUndefined({ documentDigest: digestIn(options.ifMatch) }),
    } as const;
    const absent = options.ifMatch === undefined ? ok({ changed: false }) : refused(documentChanged(key));
    return this.#write(key, options, (timed) => ({
      ifAbsent: async ({ record }) => {
        if (record !== undefined) return absent;
        const unknown = await newNodeProblem(this.#ports, documentIdOf(key), formatDocument(key));
        return unknown === undefined ? absent : refused(unknown);
      },
      ifPresent: async (record) => {
        if (options.ifMatch === undefined && (await this.#isLost(record))) {
          await timed.deadline.beginWrite();
          await this.#ports.directory.publish({
            ...record,
            version: record.version + 1,
            deleted: true,
            requests: [options.requestId],
          });
          return ok({ changed: true });
        }
        const written = await this.#change(key, record, change, timed);
        if (written.ok) return ok({ changed: written.value.changed });
        return isRepeatAfterDeletion(written.error) ? absent : written;
      },
    }));
  }

  /** Creates the document in a later epoch than the saved one, unless an interrupted restore already has. */
  restore(saved: SavedDocument): Promise<Written> {
    const id = documentIdOf(saved);
    return this.#mutex.run(id, async () => {
      const { record } = await lookUp(this.#ports, id);
      if ((record?.epoch ?? 0) > saved.epoch) return ok({ changed: false });
      const spec = cohortSpecOf(saved, documentCohortName(saved.name));
      return this.#create(saved, spec, successionOfRestore(id, saved.epoch + 1), { requestId: "restore" });
    });
  }

  /** Returns whether no live node has the content, so that the cohort cannot be recovered. */
  async #isLost(record: CohortRecord): Promise<boolean> {
    if (record.declaration !== undefined) return false;
    const view = await locatedView(this.#ports, record.voters);
    if (view.failed.length > 0) return false;
    let areVotersLost = !record.voters.some((node) => mayRespond(view, node));
    const read = await readFromCohort(this.#ports, record, "metadata", () => (areVotersLost = true));
    return read === undefined && areVotersLost;
  }

  /** Runs a write, and repeats it after a race or while no leader responds. */
  #write(
    key: DocumentKey,
    options: DocumentWriteOptions,
    stepsOf: (options: WithDeadline) => Pick<CohortWrite<LookedUp, Changed>, "ifAbsent" | "ifPresent">,
  ): Promise<Written> {
    const { clock, writes } = this.#ports;
    const find = () => lookUpDocument(this.#ports, key);
    return writes.run(formatDocument(key), options, (timed) =>
      this.#mutex.run(documentIdOf(key), () =>
        writeToCohort(clock, timed.deadline, { ...stepsOf(timed), lookUp: find, retry }),
      ),
    );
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
    succession: Succession,
    { requestId, by, deadline }: DocumentWriteOptions & { readonly deadline?: WriteDeadline },
  ): Promise<Written> {
    const request = { deployment: documentIdOf(key), spec, templateHash, ...succession, requestId, deadline };
    const created = await bootstrapCohort(this.#ports, {
      ...request,
      offerResults: undefined,
      ...byField(by),
    });
    // In a small fleet, a bootstrap does not wait for the directory (rule F2). Lists and the last surviving
    // machine depend on the index, so wait for it here.
    if (!created.ok) return created;
    const { cohortMembers, directory, peers } = this.#ports;
    await cohortMembers.createdOf(request.deployment);
    // This node may also be a voter of a concurrent creation, which is being refused.
    const member = cohortMembers
      .allOf(request.deployment)
      .find(({ record }) => record.epoch === succession.epoch && record.founder === peers.self);
    if (member !== undefined) await directory.confirm(member.record);
    return created;
  }

  async #change(
    key: DocumentKey,
    record: CohortRecord,
    change: UserChange,
    { requestId, by, deadline }: WithDeadline,
  ): Promise<Written> {
    const request = { group: record.group, requestId, change, ...byField(by) };
    const transferMs = change.kind === "declare" ? documentTransferMs(change.spec.template) : 0;
    const response = await writeToLeader(this.#ports, record, deadline, (node, timeoutMs) =>
      requestChange(this.#ports.peers, node, request, timeoutMs + transferMs),
    );
    if (!response.ok && response.error.isStale && change.kind === "declare")
      this.#ports.recovery.forgotten(record);
    if (!response.ok)
      return refused(
        unconfirmedWrite(key, await voterNamesOf(this.#ports, record), response.error.mayBeDone),
      );
    const written = response.value;
    if (written.ok || isRepeatAfterDeletion(written.error)) return written;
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
