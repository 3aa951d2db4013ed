/** Schemas of documents, for peers and for the API. */
import * as v from "valibot";
import { countSchema } from "../schemas/scalars.ts";

const metadata = {
  namespace: v.string(),
  name: v.string(),
  secret: v.exactOptional(v.literal(true)),
  byEditor: v.exactOptional(v.literal(true)),
  alias: v.exactOptional(v.string()),
  application: v.exactOptional(v.string()),
};

export const documentViewEntries = { ...metadata, etag: v.exactOptional(v.string()) };
export const documentEntries = { ...metadata, etag: v.string(), content: v.string() };
export const versionDocumentEntries = { version: v.number(), templateHash: v.string(), document: v.string() };
export const savedDocumentEntries = { ...metadata, content: v.string(), epoch: countSchema };
