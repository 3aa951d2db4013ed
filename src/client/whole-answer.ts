/**
 * Sends a request and buffers the whole response, so that failover remains possible until the last byte
 * arrives.
 */
import type { Route } from "../api/routes.ts";
import type { Sent } from "./calls.ts";
import { repetitionOf, withFailover } from "./failover.ts";
import { Interrupted } from "./failures.ts";
import { throwCut } from "./responses.ts";
import { send, type CallOptions } from "./sending.ts";
import type { Ways } from "./ways.ts";

export function wholeAnswer<const R extends Route>(
  ways: Ways,
  route: R,
  sent: Sent<R>,
  options: CallOptions,
): Promise<{ readonly headers: Headers; readonly bytes: Uint8Array }> {
  return withFailover(ways, repetitionOf(route, options.headers), async (way) => {
    const response = await send({ way, ways }, route, sent, options);
    const bytes = await response.bytes().catch((error: unknown) => {
      if (options.signal?.aborted !== true) throwCut(error);
      throw new Interrupted("interrupted before the agent had answered", { cause: error });
    });
    return { headers: response.headers, bytes };
  });
}
