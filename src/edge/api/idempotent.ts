/** Writes that may be sent again: whoever got no answer repeats them with the same key. */
import { rootCaller, type Caller } from "../../model/caller.ts";
import { ProblemError } from "../../model/problem.ts";
import type { WriteOptions } from "../../node/node-api.ts";
import type { HeaderDoc } from "./endpoint.ts";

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
  const by = caller.name === rootCaller.name ? {} : { by: caller.name };
  return { requestId: requestIdOf(headers), isGivenUp, ...by };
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
