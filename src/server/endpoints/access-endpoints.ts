/** Endpoints that list, grant and revoke access, and read the audit log. */
import * as v from "valibot";
import { roles } from "../../model/permissions/caller.ts";
import { tokenTtlMsMax, tokenTtlMsMin } from "../../model/permissions/token.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { choice, expected } from "../../manifest/schemas/text-schemas.ts";
import { nameSchema, queryCount, selectorSchema } from "../requests/request-schemas.ts";
import { flag, text, integerInRange } from "../requests/body-values.ts";
import { body, endpoint, json, noInput, query } from "../http/endpoint.ts";
import { checkGrant } from "../permissions/operator-check.ts";
import type { GrantRequest } from "../../model/permissions/access.ts";
import { ProblemError, valueOf } from "../../model/problems/problem.ts";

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
    summary: "Grant a role to a user or token, replacing the previous grant",
    takes: body(
      closedObject({
        name: text,
        role: choice(roles),
        namespaces: v.exactOptional(v.array(selectorSchema, expected('a list such as ["shop", "pr-*"]'))),
        allNamespaces: v.exactOptional(flag),
        token: v.exactOptional(flag),
        ttlMs: v.exactOptional(
          v.union(
            [integerInRange(tokenTtlMsMin, tokenTtlMsMax), v.literal("never")],
            expected('a number or "never"'),
          ),
        ),
      }),
    ),
    response: json("accessChange", { status: 201 }),
    async handle({ api, caller, given, isGivenUp }) {
      const grant = explicitGrant(given);
      await checkGrant(api, grant);
      return valueOf(await api.access.add(grant, { by: caller.name, isGivenUp }));
    },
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
  endpoint({
    method: "GET",
    path: "/v1/audit",
    needs: "look",
    summary: "List the newest changes and container accesses in the fleet, oldest first",
    takes: query(
      closedObject({
        ...v.entriesFromList(["since", "until"], v.exactOptional(queryCount)),
        user: v.exactOptional(v.pipe(text, v.maxLength(200, expected("a user's name")))),
        namespace: v.exactOptional(nameSchema),
      }),
    ),
    response: json("audit"),
    handle: ({ api, given }) => api.audit.list(given),
  }),
] as const;

/** Returns the requested grant. Throws ProblemError if the request omits its scope, or a new token's lifetime. */
function explicitGrant({
  allNamespaces,
  ...wanted
}: GrantRequest & { allNamespaces?: boolean }): GrantRequest {
  const refusal = (message: string) => new ProblemError({ code: "invalid-request", message });
  const isForAll = allNamespaces ?? (wanted.role === "operator" && wanted.namespaces === undefined);
  if (isForAll === (wanted.namespaces !== undefined))
    throw refusal('a grant needs either "namespaces" or "allNamespaces": true');
  if (wanted.token === true && wanted.ttlMs === undefined)
    throw refusal('a new token needs "ttlMs": a number of milliseconds, or "never"');
  return wanted;
}
