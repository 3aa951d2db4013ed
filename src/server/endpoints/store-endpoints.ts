/** Endpoints for key-value stores and their values. */
import { parseHolding } from "../../model/storage/lock.ts";
import * as v from "valibot";
import { ProblemError, valueOf } from "../../model/problems/problem.ts";
import {
  valueBytesMax,
  valueKeyLengthMax,
  valueKeyPattern,
  valueKeyRule,
  valueTooLarge,
  type ReadValue,
  type ValueConditions,
  type ValueWritten,
} from "../../model/storage/store.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { expected } from "../../manifest/schemas/text-schemas.ts";
import { checked, queryFlag, nameSchema } from "../requests/request-schemas.ts";
import {
  body,
  endpoint,
  json,
  noInput,
  query,
  type Responder,
  type HeaderDoc,
  type RequestInput,
} from "../http/endpoint.ts";
import { idempotent, writeOptions } from "../requests/idempotency-key.ts";
import { bytesOfBody, queryOf } from "../http/requests.ts";

const bytesType = "application/octet-stream";
const keySchema = v.pipe(v.string(), v.regex(valueKeyPattern, expected(valueKeyRule)));
const prefixSchema = v.pipe(v.string(), v.maxLength(valueKeyLengthMax, expected("a key prefix")));
const stale = v.exactOptional(queryFlag);
const putQuery = closedObject({ secret: v.exactOptional(queryFlag) });

const content: RequestInput<
  "content",
  { readonly query: { readonly secret?: boolean }; readonly content: Uint8Array }
> = {
  kind: "content",
  query: putQuery,
  body: bytesType,
  read: async (request) => ({
    query: checked(putQuery, queryOf(request), "query"),
    content: await bytesOfBody(request, valueBytesMax, valueTooLarge()),
  }),
};

const valueResponse: Responder<ReadValue> = {
  doc: { kind: "bytes", type: bytesType },
  respond: ({ bytes, version, secret }) =>
    new Response(bytes, {
      headers: {
        "content-type": bytesType,
        etag: `"${version}"`,
        ...(secret ? { "muster-secret": "true" } : {}),
      },
    }),
};

const writeHeaders: readonly HeaderDoc[] = [
  idempotent,
  {
    name: "If-Match",
    description: 'A version, such as "51". The write fails with changed unless the value has this version.',
  },
  { name: "If-None-Match", description: "With *, the write fails with changed if the value exists." },
  {
    name: "If-Held",
    description:
      "LOCK=FENCE. The write fails with changed unless that lock of the store is held with that fencing token.",
  },
];

function conditionsOf(headers: Headers): ValueConditions {
  const held = headers.get("if-held");
  if (held === null) return versionConditionsOf(headers);
  const ifHeld = parseHolding(held);
  if (ifHeld !== undefined) return { ...versionConditionsOf(headers), ifHeld };
  throw new ProblemError({
    code: "invalid-request",
    message: "If-Held must be a lock's name and its fencing token, such as order=593",
  });
}

function versionConditionsOf(headers: Headers): ValueConditions {
  const [match, noneMatch] = [headers.get("if-match"), headers.get("if-none-match")];
  const refuse = (message: string): never => {
    throw new ProblemError({ code: "invalid-request", message });
  };
  if (match !== null && noneMatch !== null) refuse("If-Match and If-None-Match cannot be used together");
  if (noneMatch !== null) return noneMatch === "*" ? { ifAbsent: true } : refuse("If-None-Match must be *");
  if (match === null) return {};
  // Accept an ETag without its double quotes, because a shell strips unescaped quotes.
  const version = /^("?)(\d{1,15})\1$/.exec(match)?.[2];
  return version === undefined
    ? refuse('If-Match must be one version, such as "51"')
    : { ifVersion: Number(version) };
}

function keyIn({ params }: { readonly params: Readonly<Record<string, string>> }): string {
  return checked(keySchema, params.key, "key in the path");
}

export const storeEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/stores",
    needs: "look",
    summary: "List the stores of one namespace or all namespaces",
    takes: query(closedObject({ namespace: v.exactOptional(nameSchema) })),
    response: json("stores"),
    async handle({ api, given, onStale }) {
      const stores = await api.stores.list(given.namespace);
      if (stores.some(({ freshness }) => freshness?.source !== "steward")) onStale();
      return { stores };
    },
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/stores/:namespace/:name",
    needs: "change",
    summary: "Delete a store and all its data",
    takes: noInput,
    headers: [idempotent],
    response: json("storeDeleted"),
    handle: async (call) => valueOf(await call.api.stores.delete(call.key, writeOptions(call))),
  }),
  endpoint({
    method: "GET",
    path: "/v1/stores/:namespace/:name/backup",
    needs: "operate",
    summary: "Get a consistent snapshot of a store's values, with secret values encrypted",
    takes: query(closedObject({ stale })),
    response: json("savedStore"),
    async handle({ api, key, given, onStale }) {
      const saved = valueOf(await api.stores.saved(key, given));
      if (saved.isStale) onStale();
      return saved;
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/stores/:namespace/:name/recovery",
    needs: "change",
    summary: "Recover a store after quorum loss",
    takes: body(
      closedObject({
        lostAreOff: v.exactOptional(v.boolean(expected("true or false"))),
        evenEmpty: v.exactOptional(v.boolean(expected("true or false"))),
      }),
    ),
    response: json("store"),
    handle: async ({ api, key, given, isGivenUp }) =>
      valueOf(await api.stores.recover(key, { ...given, isGivenUp })),
  }),
  endpoint({
    method: "GET",
    path: "/v1/stores/:namespace/:name/values",
    needs: "look",
    summary: "List the keys, versions and sizes of a store's values",
    takes: query(closedObject({ prefix: v.exactOptional(prefixSchema), stale })),
    response: json("values"),
    handle: async ({ api, key, given, onStale }) =>
      valueOf(await api.stores.values(key, { ...given, onStale })),
  }),
  endpoint({
    method: "GET",
    path: "/v1/stores/:namespace/:name/values/:key",
    needs: "reveal",
    summary: "Get the bytes of a value; the ETag is its version",
    takes: query(closedObject({ stale })),
    response: valueResponse,
    handle: async (call) =>
      valueOf(await call.api.stores.get(call.key, keyIn(call), { ...call.given, onStale: call.onStale })),
  }),
  endpoint({
    method: "PUT",
    path: "/v1/stores/:namespace/:name/values/:key",
    needs: "change",
    summary: "Set a value; the first write creates the store",
    takes: content,
    headers: writeHeaders,
    response: json("valueWritten", { headers: ({ version }: ValueWritten) => ({ etag: `"${version}"` }) }),
    async handle(call) {
      const { api, key, given, headers } = call;
      const value = { key: keyIn(call), bytes: given.content, secret: given.query.secret === true };
      return valueOf(await api.stores.put(key, value, conditionsOf(headers), writeOptions(call)));
    },
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/stores/:namespace/:name/values/:key",
    needs: "change",
    summary: "Delete a value",
    takes: noInput,
    headers: writeHeaders,
    response: json("valueWritten"),
    handle: async (call) =>
      valueOf(
        await call.api.stores.remove(call.key, keyIn(call), conditionsOf(call.headers), writeOptions(call)),
      ),
  }),
] as const;
