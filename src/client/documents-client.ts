/** The client for documents. */
import type { DeploymentKey } from "../api/deployments.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { ProblemError, hasCode } from "../model/problems/problem.ts";
import {
  formatDocument,
  type Document,
  type DocumentConditions,
  type DocumentKey,
  type DocumentSpec,
} from "../model/storage/document.ts";
import type { ResponseOf } from "./http/calls.ts";
import type { CallOptions, JsonRequest } from "./http/send.ts";
import { writeHeaders } from "./http/write-headers.ts";

/** As long as an agent retries the write of a document, which outlasts a recovery after quorum loss. */
const confirmationMs = 15_000;
const pauseMs = 200;

export class DocumentsClient {
  readonly #json: JsonRequest;

  constructor(json: JsonRequest) {
    this.#json = json;
  }

  list(namespace: string | undefined): Promise<ResponseOf<"GET /v1/documents">> {
    return this.#json("GET /v1/documents", { query: omitUndefined({ namespace }) });
  }

  /** Returns undefined if the document does not exist. Rejects if it may exist but cannot be read. */
  async get(key: DocumentKey): Promise<Document | undefined> {
    try {
      return await this.#json("GET /v1/documents/:namespace/:name", { key });
    } catch (error) {
      if (hasCode(error, "not-found")) return undefined;
      throw error;
    }
  }

  /**
   * Rejects unless the document is current, for a caller that acts on it without a conditional write. A stale
   * document is read again until its cohort has a leader.
   */
  async confirm(document: Document | undefined): Promise<void> {
    if (document?.isStale !== true) return;
    const { namespace, name, etag } = document;
    for (const end = performance.now() + confirmationMs; performance.now() < end; await Bun.sleep(pauseMs)) {
      const current = await this.get({ namespace, name });
      if (current?.isStale === true) continue;
      if (current?.etag === etag) return;
      const message = `${formatDocument(document)} was changed or deleted since it was read`;
      throw new ProblemError({ code: "changed", message, next: "run the command again" });
    }
    throw new ProblemError({
      code: "no-steward",
      message: `no leader of ${formatDocument(document)} responds, so its current content is not known`,
      next: "start the machines that are down, or retry from another node",
    });
  }

  saved(key: DocumentKey) {
    return this.#json("GET /v1/documents/:namespace/:name/backup", { key });
  }

  put(
    { namespace, name, content, secret, byEditor, application, alias }: DocumentSpec,
    conditions: DocumentConditions = {},
  ) {
    const query = omitUndefined({ secret, byEditor, application, alias });
    const sent = { key: { namespace, name }, query, content: new TextEncoder().encode(content) };
    return this.#json("PUT /v1/documents/:namespace/:name", sent, optionsOf(conditions));
  }

  /** `changed` is false if the document does not exist. */
  delete(key: DocumentKey, conditions: Pick<DocumentConditions, "ifMatch"> = {}) {
    return this.#json("DELETE /v1/documents/:namespace/:name", { key }, optionsOf(conditions));
  }

  /** Returns `template.document` of a deployment's former versions and its current one, oldest first. */
  ofVersions(key: DeploymentKey) {
    return this.#json("GET /v1/deployments/:namespace/:name/documents", { key });
  }
}

/** Repeats `update`, which reads a document and writes it conditionally, while another writer comes first. */
export async function retryOnConflict<T>(attemptsMax: number, update: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++)
    try {
      return await update();
    } catch (error) {
      if (attempt === attemptsMax || !hasCode(error, "changed", "already-exists")) throw error;
    }
}

function optionsOf({ ifMatch, createOnly }: DocumentConditions): CallOptions {
  const conditions = { "if-match": ifMatch, "if-none-match": createOnly === true ? "*" : undefined };
  return { headers: { ...writeHeaders(), ...omitUndefined(conditions) } };
}
