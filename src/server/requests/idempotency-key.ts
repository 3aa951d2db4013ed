/** Idempotency keys for writes. A client that got no response can safely retry with the same key. */
import type { WriteOptions } from "../../api/writes.ts";
import { rootCaller, type Caller } from "../../model/permissions/caller.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import type { HeaderDoc } from "../http/endpoint.ts";

const scopedIdDigits = 32;

export const idempotent: HeaderDoc = {
  name: "Idempotency-Key",
  description:
    "1 to 64 printable ASCII characters. A retry with the same key does not apply the change twice.",
};

/**
 * Returns the options for a write to a deployment's Raft log. Writes by root carry no caller name, and the
 * event history attributes them to "user".
 */
export function writeOptions(
  call: { readonly caller: Caller; readonly headers: Headers } & Pick<WriteOptions, "isGivenUp" | "describe">,
): WriteOptions {
  const { caller, headers, isGivenUp, describe } = call;
  const key = requestIdOf(headers);
  if (caller.name === rootCaller.name) return { requestId: key, isGivenUp, describe };
  // A cohort ignores a request ID that it has seen before, so hash the key together with the caller's name.
  // The resulting ID cannot collide with another caller's ID, or with an ID that the agent generates.
  const requestId = sha256Hex(`${caller.name} ${key}`).slice(0, scopedIdDigits);
  return { requestId, isGivenUp, describe, by: caller.name };
}

function requestIdOf(headers: Headers): string {
  const id = headers.get("idempotency-key");
  if (id === null) return Bun.randomUUIDv7();
  if (/^[\x21-\x7e]{1,64}$/.test(id)) return id;
  throw new ProblemError({
    code: "invalid-request",
    message: "Idempotency-Key must be 1 to 64 printable ASCII characters",
  });
}
