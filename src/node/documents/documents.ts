/** The documents module, which serves requests for documents on any node. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { DocumentsApi, DocumentWriteOptions } from "../../api/documents.ts";
import type { Charter } from "../../model/cohort/charter.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { ok, refused } from "../../model/outcome.ts";
import { documentViewOf } from "../../model/storage/document-cohort.ts";
import {
  isDocument,
  type DocumentKey,
  type DocumentSpec,
  type DocumentView,
} from "../../model/storage/document.ts";
import { noSteward } from "../cohorts/routing/no-steward.ts";
import { livingCharter, lookUp } from "../requests/deployments/look-up.ts";
import { lookUpDocument, voterNamesOf, type DocumentsPorts } from "./document-lookup.ts";
import { readFromCohort, serveDocumentReads, type MemberRead, type Part } from "./document-members.ts";
import { damagedDocument, noDocument, unavailableDocument } from "./document-messages.ts";
import { DocumentWrites } from "./document-writes.ts";

export class Documents implements DocumentsApi {
  readonly #ports: DocumentsPorts;
  readonly #writes: DocumentWrites;

  constructor(ports: DocumentsPorts) {
    this.#ports = ports;
    this.#writes = new DocumentWrites(ports);
    serveDocumentReads(ports);
  }

  async list(namespace: string | undefined): Promise<readonly DocumentView[]> {
    const { directory, groups } = this.#ports;
    const ids = new Set(await directory.documentsOf(namespace));
    for (const { charter } of await groups.allCreated())
      if (isDocument(charter) && (namespace ?? charter.namespace) === charter.namespace)
        ids.add(charter.deployment);
    const views = await Promise.all([...ids].map((id) => this.#viewOf(id)));
    return views
      .filter((view) => view !== undefined)
      .sort((a, b) => (deploymentName(a) < deploymentName(b) ? -1 : 1));
  }

  async get(key: DocumentKey): ReturnType<DocumentsApi["get"]> {
    const found = await lookUpDocument(this.#ports, key);
    if (!found.ok) return found;
    const charter = found.value;
    if (charter?.deleted !== false) return refused(noDocument(key));
    const read = await this.#read(charter, "content");
    if (read === undefined) return refused(unavailableDocument(key, voterNamesOf(this.#ports, charter)));
    if (read.isDeleted) return refused(noDocument(key));
    const { document } = read;
    if (document === undefined) return refused(damagedDocument(key));
    const content = document.secret === true ? this.#ports.seal.open(document.content) : document.content;
    return content === undefined ? refused(damagedDocument(key)) : ok({ ...document, content });
  }

  put(spec: DocumentSpec, options: DocumentWriteOptions): ReturnType<DocumentsApi["put"]> {
    if (spec.secret !== true) return this.#writes.put(spec, options);
    // Content that already looks sealed is sealed again. Otherwise `get` would decrypt any secret of the fleet.
    const content = this.#ports.seal.seal(spec.content, `document ${deploymentName(spec)}`);
    return this.#writes.put({ ...spec, content }, options);
  }

  delete(key: DocumentKey, options: DocumentWriteOptions): ReturnType<DocumentsApi["delete"]> {
    return this.#writes.delete(key, options);
  }

  async ofVersions(key: DeploymentKey): ReturnType<DocumentsApi["ofVersions"]> {
    const living = await livingCharter(this.#ports, key);
    if (!living.ok) return living;
    const read = await this.#read(living.value, "versions");
    return read === undefined
      ? refused(noSteward(living.value, this.#ports.view, new Map()))
      : ok(read.versions ?? []);
  }

  async #viewOf(id: DeploymentId): Promise<DocumentView | undefined> {
    const { charter } = await lookUp(this.#ports, id);
    if (charter?.deleted !== false) return undefined;
    const read = await this.#read(charter, "metadata");
    if (read?.isDeleted === true) return undefined;
    if (read?.document !== undefined) return documentViewOf(read.document);
    return { namespace: charter.namespace, name: charter.name };
  }

  /** Reads from the cohort, or from its successor if the cohort was just deleted or recovered. */
  async #read(charter: Charter, part: Part): Promise<MemberRead | undefined> {
    const read = await readFromCohort(this.#ports, charter, part);
    if (read?.isDeleted === false) return read;
    const next = await this.#ports.directory.charterOf(charter.deployment);
    return next?.deleted === false && next.group !== charter.group
      ? readFromCohort(this.#ports, next, part)
      : read;
  }
}
