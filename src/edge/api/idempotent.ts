/** Writes that may be sent again: whoever got no answer repeats them with the same key. */
import { ProblemError } from "../../model/problem.ts";
import type { HeaderDoc } from "./endpoint.ts";

export const idempotent: HeaderDoc = {
  name: "Idempotency-Key",
  description:
    "1 to 64 printable ASCII characters; a request sent again with the same key changes nothing twice.",
};

export function requestIdOf(headers: Headers): string {
  const id = headers.get("idempotency-key");
  if (id === null) return Bun.randomUUIDv7();
  if (/^[\x21-\x7e]{1,64}$/.test(id)) return id;
  throw new ProblemError({
    code: "invalid-request",
    message: "Idempotency-Key must be 1 to 64 printable ASCII characters",
  });
}
