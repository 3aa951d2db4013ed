/** Endpoints for the locks of a store. */
import * as v from "valibot";
import { lockHolderPattern, lockNamePattern, lockNameRule } from "../../model/storage/lock.ts";
import { ProblemError, valueOf } from "../../model/problems/problem.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { expected } from "../../manifest/schemas/text-schemas.ts";
import { queryFlag } from "../requests/request-schemas.ts";
import { endpoint, json, lines, query } from "../http/endpoint.ts";

const path = "/v1/stores/:namespace/:name/locks/:lock";
const fence = v.pipe(
  v.string(),
  v.regex(/^\d{1,16}$/, expected("a fencing token")),
  v.transform(Number),
  v.safeInteger(),
);
const holder = v.pipe(
  v.string(),
  v.regex(lockHolderPattern, expected("the holder id from a line of the lock stream")),
);

export const lockEndpoints = [
  endpoint({
    method: "GET",
    path,
    needs: "change",
    summary: "Wait for a lock, and hold it while the response stream is being read",
    takes: query(closedObject({ keep: v.exactOptional(queryFlag), confirm: v.exactOptional(queryFlag) })),
    response: lines("lockLine"),
    async handle({ api, key, params, given, caller, signal }) {
      const { keep = false, confirm = false } = given;
      const request = { lock: lockOf(params), by: caller.name, keep, confirm, signal };
      return valueOf(await api.stores.lock(key, request));
    },
  }),
  endpoint({
    method: "POST",
    path,
    needs: "change",
    summary: "Confirm that the holder of a lock is still running",
    takes: query(closedObject({ holder })),
    response: json("lockConfirmed"),
    handle: async ({ api, key, params, given }) =>
      valueOf(await api.stores.confirmLock(key, lockOf(params), given.holder)),
  }),
  endpoint({
    method: "DELETE",
    path,
    needs: "change",
    summary: "Release the lock that is held with this fencing token",
    takes: query(closedObject({ fence })),
    response: json("unlocked"),
    handle: async ({ api, key, params, given }) =>
      valueOf(await api.stores.unlock(key, { lock: lockOf(params), fence: given.fence })),
  }),
] as const;

function lockOf({ lock = "" }: Readonly<Record<string, string>>): string {
  if (lockNamePattern.test(lock)) return lock;
  throw new ProblemError({
    code: "invalid-request",
    message: `${JSON.stringify(lock.slice(0, 200))} is not a valid lock name`,
    next: `a name has ${lockNameRule}`,
  });
}
