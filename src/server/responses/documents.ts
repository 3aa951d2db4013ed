/** Response schemas of the document endpoints, for the OpenAPI document. */
import * as v from "valibot";
import type { VersionDocument } from "../../model/deployment/template-document.ts";
import type { Document, DocumentView, DocumentWritten } from "../../model/storage/document.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import {
  savedDocumentEntries,
  documentEntries,
  documentViewEntries,
  versionDocumentEntries,
} from "../../wire/views/documents.ts";

const document: Checked<Document> = v.strictObject({
  ...documentEntries,
  isStale: v.exactOptional(v.literal(true)),
});
const documents: Checked<readonly DocumentView[]> = v.array(v.strictObject(documentViewEntries));
const texts: Checked<readonly string[]> = v.array(v.string());
const changedEntries = {
  changed: v.boolean(),
  notes: v.exactOptional(texts),
};
const documentWritten: Checked<DocumentWritten> = v.strictObject({ etag: v.string(), ...changedEntries });
const documentBackup = v.strictObject({
  document: v.strictObject(savedDocumentEntries),
  isStale: v.boolean(),
});
const documentDeleted = v.strictObject(changedEntries);
const versionDocuments: Checked<readonly VersionDocument[]> = v.array(v.strictObject(versionDocumentEntries));

export const documentResponses = {
  document,
  documents,
  documentWritten,
  documentDeleted,
  documentBackup,
  versionDocuments,
};
