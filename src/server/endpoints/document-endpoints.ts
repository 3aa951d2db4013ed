/** Endpoints that read and write documents. */
import { isUtf8 } from "node:buffer";
import * as v from "valibot";
import { expected } from "../../manifest/schemas/text-schemas.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { ProblemError, valueOf } from "../../model/problems/problem.ts";
import {
  documentAliasPattern,
  documentBytesMax,
  documentNamePattern,
  documentNameRule,
  type DocumentConditions,
  type DocumentKey,
} from "../../model/storage/document.ts";
import { endpoint, json, noInput, query, type HeaderDoc, type RequestInput } from "../http/endpoint.ts";
import { bytesOfBody, queryOf } from "../http/requests.ts";
import { idempotent, writeOptions } from "../requests/idempotency-key.ts";
import { protocolHeader } from "../requests/protocol-header.ts";
import { checked, nameSchema, queryFlag } from "../requests/request-schemas.ts";

const documentName = v.pipe(v.string(), v.regex(documentNamePattern, expected(documentNameRule)));
const putQuery = closedObject({
  secret: v.exactOptional(queryFlag),
  byEditor: v.exactOptional(queryFlag),
  alias: v.exactOptional(
    v.pipe(
      v.string(),
      v.regex(documentAliasPattern, expected("NAME or NAME=TARGET, as DNS names in lower case")),
    ),
  ),
  application: v.exactOptional(nameSchema),
});

const content: RequestInput<
  "content",
  { readonly query: v.InferOutput<typeof putQuery>; readonly content: Uint8Array }
> = {
  kind: "content",
  query: putQuery,
  body: "application/octet-stream",
  read: async (request) => ({
    query: checked(putQuery, queryOf(request), "query"),
    content: await bytesOfBody(request, documentBytesMax, {
      code: "invalid-request",
      message: `the document is larger than ${documentBytesMax / 1024} KiB`,
      next: "split it, or keep the data in an image or a volume",
    }),
  }),
};

const ifMatch: HeaderDoc = {
  name: "If-Match",
  description:
    "An ETag, or `*` for any. The request fails with changed (412) unless the document exists with that ETag.",
};
const ifNoneMatch: HeaderDoc = {
  name: "If-None-Match",
  description: "With `*`, the request fails with already-exists if the document exists.",
};

export const documentEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/documents",
    needs: "look",
    summary: "List the documents of one namespace or all namespaces, without their content",
    takes: query(closedObject({ namespace: v.exactOptional(nameSchema) })),
    response: json("documents"),
    handle: ({ api, given, onStale }) => api.documents.list(given.namespace, { onStale }),
  }),
  endpoint({
    method: "GET",
    path: "/v1/documents/:namespace/:name",
    needs: "reveal",
    summary: "Get a document with its content",
    takes: noInput,
    response: json("document", { headers: ({ etag }) => ({ etag }) }),
    handle: async (call) => valueOf(await call.api.documents.get(keyIn(call), { onStale: call.onStale })),
  }),
  endpoint({
    method: "GET",
    path: "/v1/documents/:namespace/:name/backup",
    needs: "operate",
    summary: "Get a document for a backup, with secret content encrypted",
    takes: noInput,
    response: json("documentBackup"),
    async handle(call) {
      const saved = valueOf(await call.api.documents.saved(keyIn(call)));
      if (saved.isStale) call.onStale();
      return saved;
    },
  }),
  endpoint({
    method: "PUT",
    path: "/v1/documents/:namespace/:name",
    needs: "change",
    summary: "Create or replace a document",
    takes: content,
    headers: [idempotent, ifMatch, ifNoneMatch, protocolHeader],
    response: json("documentWritten", { headers: ({ etag }) => ({ etag }) }),
    async handle(call) {
      const { secret, byEditor, ...rest } = call.given.query;
      if (!isUtf8(call.given.content)) refuse("a document must be UTF-8 text; encode binary data as base64");
      const text = Buffer.from(call.given.content).toString();
      const spec = {
        ...keyIn(call),
        ...rest,
        content: text,
        ...(secret === true ? { secret } : {}),
        ...(byEditor === true ? { byEditor } : {}),
      };
      return valueOf(
        await call.api.documents.put(spec, { ...writeOptions(call), ...conditionsOf(call.headers) }),
      );
    },
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/documents/:namespace/:name",
    needs: "change",
    summary: "Delete a document",
    takes: noInput,
    headers: [idempotent, ifMatch],
    response: json("documentDeleted"),
    async handle(call) {
      const options = { ...writeOptions(call), ...conditionsOf(call.headers) };
      if (options.createOnly === true) refuse("If-None-Match cannot be used with DELETE");
      return valueOf(await call.api.documents.delete(keyIn(call), options));
    },
  }),
  endpoint({
    method: "GET",
    path: "/v1/deployments/:namespace/:name/documents",
    needs: "reveal",
    summary: "Get the document of each retained version of a deployment, oldest first",
    takes: noInput,
    response: json("versionDocuments"),
    handle: async ({ api, key, onStale }) => valueOf(await api.documents.ofVersions(key, { onStale })),
  }),
] as const;

function keyIn(call: {
  readonly namespace: string;
  readonly params: Readonly<Record<string, string>>;
}): DocumentKey {
  return { namespace: call.namespace, name: checked(documentName, call.params.name, "name in the path") };
}

function conditionsOf(headers: Headers): DocumentConditions {
  const [match, noneMatch] = [headers.get("if-match"), headers.get("if-none-match")];
  if (match !== null && noneMatch !== null) refuse("If-Match and If-None-Match cannot be used together");
  if (noneMatch !== null) return noneMatch === "*" ? { createOnly: true } : refuse("If-None-Match must be *");
  if (match === null) return {};
  if (match === "*" || /^("?)[0-9a-f]{16}\1$/.test(match)) return { ifMatch: match };
  return refuse("If-Match must be * or one ETag from an earlier response");
}

function refuse(message: string): never {
  throw new ProblemError({ code: "invalid-request", message });
}
