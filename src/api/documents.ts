/** The API for documents. */
import type { VersionDocument } from "../model/deployment/template-document.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type {
  Document,
  DocumentConditions,
  DocumentKey,
  DocumentSpec,
  DocumentView,
  DocumentWritten,
  SavedDocument,
} from "../model/storage/document.ts";
import type { DeploymentKey } from "./deployments.ts";
import type { WriteOptions } from "./writes.ts";
import type { ReadOptions } from "./reads.ts";

export type DocumentWriteOptions = WriteOptions & DocumentConditions;

export interface DocumentBackup {
  readonly document: SavedDocument;
  /** True if a member responded instead of the leader. */
  readonly isStale: boolean;
}

export interface DocumentsApi {
  /** Lists the documents of a namespace, or of all namespaces, sorted by name. */
  list(namespace: string | undefined, options?: ReadOptions): Promise<readonly DocumentView[]>;
  /** Fails with `not-found` only if the directory shows that the document does not exist. */
  get(key: DocumentKey, options?: ReadOptions): Promise<Outcome<Document, Problem>>;
  saved(key: DocumentKey): Promise<Outcome<DocumentBackup, Problem>>;
  put(spec: DocumentSpec, options: DocumentWriteOptions): Promise<Outcome<DocumentWritten, Problem>>;
  /** `changed` is false if the document does not exist. */
  delete(
    key: DocumentKey,
    options: DocumentWriteOptions,
  ): Promise<Outcome<{ readonly changed: boolean }, Problem>>;
  /** Returns `template.document` of each version that has one, oldest first and including the current one. */
  ofVersions(
    key: DeploymentKey,
    options?: ReadOptions,
  ): Promise<Outcome<readonly VersionDocument[], Problem>>;
}
