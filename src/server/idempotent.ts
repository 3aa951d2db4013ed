/** Writes that may be sent again: whoever got no answer repeats them with the same key. */
import type { WriteOptions } from "../api/writes.ts";
import { rootCaller, type Caller } from "../model/rights/caller.ts";
import { ProblemError } from "../model/problem.ts";
import { sha256Hex } from "../wire/digest.ts";
import type { HeaderDoc } from "./endpoint.ts";

const personalIdDigits = 32;

export const idempotent: HeaderDoc = {
  name: "Idempotency-Key",
  description:
    "1 to 64 printable ASCII characters; a request sent again with the same key changes nothing twice.",
};

/** What every write of a deployment's log carries. Root's have no name, and the history says "user". */
export function writeOptions(call: {
  readonly caller: Caller;
  readonly headers: Headers;
  readonly isGivenUp: () => Promise<boolean>;
}): WriteOptions {
  const { caller, headers, isGivenUp } = call;
  const key = requestIdOf(headers);
  if (caller.name === rootCaller.name) return { requestId: key, isGivenUp };
  // A cohort answers a known id without a change, so a key of one caller must not be that of another, or one of the agent's own.
  const requestId = sha256Hex(`${caller.name} ${key}`).slice(0, personalIdDigits);
  return { requestId, isGivenUp, by: caller.name };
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
