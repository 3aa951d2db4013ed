/**
 * Endpoints for volume moves between machines. A move runs asynchronously, and the caller polls its progress.
 */
import * as v from "valibot";
import { byField } from "../../model/cohort/event.ts";
import { rootCaller, type Caller } from "../../model/permissions/caller.ts";
import { replicasMax } from "../../model/deployment/spec.ts";
import { nameSchema, nodeText } from "../requests/request-schemas.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { integerInRange } from "../requests/body-values.ts";
import { body, endpoint, json, query } from "../http/endpoint.ts";
import { valueOf } from "../../model/problems/problem.ts";
import type { WaitingClient } from "../../api/writes.ts";
import type { MoveRequester } from "../../api/volumes.ts";

export const nodeId = v.pipe(v.string(), v.regex(/^[0-9a-f]{32}$/, "expected a node's id"));

const moveBody = v.pipe(
  closedObject({
    namespace: nameSchema,
    name: v.exactOptional(nameSchema),
    replica: v.exactOptional(integerInRange(0, 2 * replicasMax)),
    volume: v.exactOptional(nameSchema),
    from: v.exactOptional(nodeId),
    to: v.exactOptional(nodeText),
    withinMs: v.exactOptional(integerInRange(1, Number.MAX_SAFE_INTEGER)),
  }),
  v.check(
    ({ name, volume }) => (name === undefined) !== (volume === undefined),
    "expected either name or volume",
  ),
  v.check(
    ({ name, replica }) => name !== undefined || replica === undefined,
    "expected replica only together with name",
  ),
);

export function requesterOf({
  caller,
  isGivenUp,
}: { readonly caller: Caller } & WaitingClient): MoveRequester {
  return { ...byField(caller.name === rootCaller.name ? undefined : caller.name), isGivenUp };
}

export const moveEndpoints = [
  endpoint({
    method: "POST",
    path: "/v1/volumes/moves",
    needs: "change",
    summary: "Start moving a deployment's data, or a shared volume, to another machine",
    takes: body(moveBody),
    response: json("move"),
    handle: async ({ api, caller, given, isGivenUp }) =>
      valueOf(await api.moves.begin(given, requesterOf({ caller, isGivenUp }))),
  }),
  endpoint({
    method: "GET",
    path: "/v1/volumes/moves",
    needs: "look",
    summary: "List active and recently finished moves",
    takes: query(closedObject({ from: v.exactOptional(nodeId) })),
    response: json("moves"),
    handle: ({ api, given }) => api.moves.list(given.from),
  }),
  endpoint({
    method: "DELETE",
    path: "/v1/volumes/moves",
    needs: "change",
    summary: "Cancel a move that is not yet committed",
    takes: query(
      closedObject({
        from: nodeId,
        id: v.pipe(v.string(), v.regex(/^[0-9a-f]{16}$/, "expected a move's id")),
      }),
    ),
    response: json("move"),
    handle: async ({ api, caller, given, isGivenUp }) =>
      valueOf(await api.moves.cancel(given, requesterOf({ caller, isGivenUp }))),
  }),
] as const;
