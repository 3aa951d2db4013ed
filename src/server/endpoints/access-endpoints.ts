/** Endpoints that list, grant and revoke access. */
import * as v from "valibot";
import { roles } from "../../model/permissions/caller.ts";
import { tokenTtlMsMax, tokenTtlMsMin } from "../../model/permissions/token.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { choice, expected } from "../../manifest/schemas/text-schemas.ts";
import { selectorSchema } from "../requests/request-schemas.ts";
import { text, integerInRange } from "../requests/body-values.ts";
import { body, endpoint, json, noInput, query } from "../http/endpoint.ts";
import { valueOf } from "../../model/problems/problem.ts";

export const accessEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/access",
    needs: "operate",
    summary: "List users who have access, and those whose access was revoked",
    takes: noInput,
    response: json("access"),
    handle: async ({ api }) => ({ access: await api.access.list(), takenBack: api.access.revokedNames() }),
  }),
  endpoint({
    method: "POST",
    path: "/v1/access",
    needs: "operate",
    summary:
      "Grant a role to a user or token, replacing the previous grant; without namespaces it applies to all",
    takes: body(
      closedObject({
        name: text,
        role: choice(roles),
        namespaces: v.exactOptional(v.array(selectorSchema, expected('a list such as ["shop", "pr-*"]'))),
        token: v.exactOptional(v.boolean(expected("true or false"))),
        ttlMs: v.exactOptional(integerInRange(tokenTtlMsMin, tokenTtlMsMax)),
      }),
    ),
    response: json("accessChange", { status: 201 }),
    handle: async ({ api, caller, given, isGivenUp }) =>
      valueOf(await api.access.add(given, { by: caller.name, isGivenUp })),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/access",
    needs: "operate",
    summary: "Revoke all access of a user",
    takes: query(closedObject({ name: text })),
    response: json("accessChange"),
    handle: async ({ api, given, isGivenUp }) => valueOf(await api.access.remove(given.name, { isGivenUp })),
  }),
] as const;
