/**
 * Sends a request and buffers the whole response, so that failover remains possible until the last byte
 * arrives.
 */
import type { Route } from "../../api/routes.ts";
import type { RequestOf } from "./calls.ts";
import { idempotencyOf, withFailover } from "../connection/failover.ts";
import { Interrupted } from "../failures.ts";
import { throwTruncated } from "./responses.ts";
import { send, type CallOptions } from "./send.ts";
import type { Connector } from "../connection/connector.ts";

export function bufferedRequest<const R extends Route>(
  connector: Connector,
  route: R,
  sent: RequestOf<R>,
  options: CallOptions,
): Promise<{ readonly headers: Headers; readonly bytes: Uint8Array }> {
  return withFailover(connector, idempotencyOf(route, options.headers), async (connection) => {
    const response = await send({ connection, connector }, route, sent, options);
    const bytes = await response.bytes().catch((error: unknown) => {
      if (options.signal?.aborted !== true) throwTruncated(error);
      throw new Interrupted("interrupted before the agent responded", { cause: error });
    });
    return { headers: response.headers, bytes };
  });
}
