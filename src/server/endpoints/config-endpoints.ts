/**
 * Endpoints for configs and secrets. The name of a config or secret is passed in the query or the body
 * instead of the URL path, because it follows different rules than a deployment name.
 */
import * as v from "valibot";
import type { ConfigKind } from "../../model/storage/config.ts";
import { configNameSchema } from "../../wire/schemas/template.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { integerInRange } from "../requests/body-values.ts";
import { body, endpoint, json, noInput, query } from "../http/endpoint.ts";
import { idempotent, writeOptions } from "../requests/idempotency-key.ts";
import { valueOf } from "../../model/problems/problem.ts";

const named = { name: configNameSchema };
const setBody = closedObject({
  ...named,
  // Use a custom error message, because the default message would quote the content, which may be secret.
  content: v.string("expected text"),
  binary: v.exactOptional(
    v.pipe(v.literal(true, "expected true"), v.description("The content is in base64.")),
  ),
  again: v.exactOptional(v.boolean("expected true or false")),
});
const undoBody = closedObject({
  ...named,
  to: v.exactOptional(integerInRange(1, Number.MAX_SAFE_INTEGER)),
});
const contentQuery = closedObject({
  ...named,
  version: v.exactOptional(v.pipe(v.string(), v.regex(/^[1-9]\d{0,8}$/, "expected a version number"))),
});

function endpointsOf<const Kind extends ConfigKind>(kind: Kind) {
  const path = `/v1/${kind}s/:namespace` as const;
  return [
    endpoint({
      method: "GET",
      path,
      needs: "look",
      summary: `List the ${kind}s of a namespace and the deployments that use them, without contents`,
      takes: noInput,
      response: json("configs"),
      handle: async ({ api, namespace, onStale }) =>
        valueOf(await api.configs.list(kind, namespace, { onStale })),
    }),
    endpoint({
      method: "PUT",
      path,
      needs: "change",
      summary: `Create a new version of a ${kind} and roll it out to the deployments that use it`,
      takes: body(setBody),
      headers: [idempotent],
      response: json("configWrite"),
      async handle({
        api,
        namespace,
        given: { name, again = false, ...content },
        caller,
        headers,
        isGivenUp,
      }) {
        const options = writeOptions({ caller, headers, isGivenUp });
        return valueOf(await api.configs.set({ kind, namespace, name }, { ...content, again }, options));
      },
    }),
    endpoint({
      method: "DELETE",
      path,
      needs: "change",
      summary: `Delete an unused ${kind} with all its versions`,
      takes: query(closedObject(named)),
      headers: [idempotent],
      response: json("empty"),
      async handle({ api, namespace, given: { name }, caller, headers, isGivenUp }) {
        valueOf(
          await api.configs.remove({ kind, namespace, name }, writeOptions({ caller, headers, isGivenUp })),
        );
        return {};
      },
    }),
    endpoint({
      method: "GET",
      path: `${path}/history` as const,
      needs: "look",
      summary: `List the retained versions of a ${kind}, newest first, without contents`,
      takes: query(closedObject(named)),
      response: json("configHistory"),
      handle: async ({ api, namespace, given: { name }, onStale }) =>
        valueOf(await api.configs.history({ kind, namespace, name }, { onStale })),
    }),
    endpoint({
      method: "POST",
      path: `${path}/undo` as const,
      needs: "change",
      summary: `Create a new version of a ${kind} with the content of an earlier version`,
      takes: body(undoBody),
      headers: [idempotent],
      response: json("configWrite"),
      handle: async ({ api, namespace, given: { name, to }, caller, headers, isGivenUp }) =>
        valueOf(
          await api.configs.undo({ kind, namespace, name }, to, writeOptions({ caller, headers, isGivenUp })),
        ),
    }),
  ] as const;
}

export const configEndpoints = [
  ...endpointsOf("secret"),
  ...endpointsOf("config"),
  endpoint({
    method: "GET",
    path: "/v1/configs/:namespace/content",
    needs: "reveal",
    summary: "Get the content of a config",
    takes: query(contentQuery),
    response: json("configContent"),
    handle: async ({ api, namespace, given: { name, version }, onStale }) =>
      valueOf(
        await api.configs.content({ namespace, name }, version === undefined ? undefined : Number(version), {
          onStale,
        }),
      ),
  }),
] as const;
