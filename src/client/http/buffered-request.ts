/**
 * Sends a request and buffers the whole response, so that failover remains possible until the last byte
 * arrives.
 */
import type { Route } from "../../api/routes.ts";
import type { RequestOf } from "./calls.ts";
import { idempotencyOf, withFailover } from "../connection/failover.ts";
import { bodyOf } from "./responses.ts";
import { send, type CallOptions } from "./send.ts";
import type { AgentConnection, Connector } from "../connection/connector.ts";
import { isQueryLimit } from "../../model/fleet/listing.ts";
import { sleep } from "../sleep.ts";

const queryAttemptsMax = 10;
const queryPauseMs = 500;

/** Repeats a read that the limit of fleet-wide queries has refused. */
export async function bufferedRequest<const R extends Route>(
  connector: Connector,
  route: R,
  sent: RequestOf<R>,
  options: CallOptions,
): Promise<{ readonly headers: Headers; readonly bytes: Uint8Array }> {
  const idempotency = idempotencyOf(route, options.headers);
  const request = async (connection: AgentConnection) => {
    const response = await send({ connection, connector }, route, sent, options);
    return { headers: response.headers, bytes: await bodyOf(response, options.signal) };
  };
  for (let attempt = 1; ; attempt++) {
    try {
      return await withFailover(connector, idempotency, request);
    } catch (error) {
      if (idempotency !== "read" || !isQueryLimit(error) || attempt === queryAttemptsMax) throw error;
    }
    await sleep(queryPauseMs, options.signal);
  }
}
