/** The Kubernetes API's HTTP server: authentication, and the lifetime of requests and streams. */
import { addAbortListener } from "node:events";
import type { Server, TLSOptions } from "bun";
import { relayed } from "../tokens/relayed-body.ts";
import { errorResponse } from "./responses.ts";
import { isStreamed, route } from "./router.ts";
import { Sessions, type Credential } from "./sessions.ts";
import { StatusError } from "./status-error.ts";
import { socketHandler, UpgradedSocket } from "./streams/message-socket.ts";

export interface ApiServerOptions {
  readonly listen: { readonly hostname: string; readonly port: number; readonly tls?: TLSOptions };
  /** Returns the same credential for all requests with one token. Throws if the token is not accepted. */
  readonly authenticate: (request: Request) => Credential | Promise<Credential>;
  /** Replaces the router, for callers whose permissions are narrower than those of their credential. */
  readonly route?: typeof route;
  readonly log: (line: string) => void;
}

export interface ApiServer {
  readonly port: number;
  /** Completes the running writes and the pending reconciliations, and closes all streams. */
  stop(): Promise<{ readonly isReconciled: boolean }>;
}

export function serveApi({ listen, authenticate, route: serve = route, log }: ApiServerOptions): ApiServer {
  const sessions = new Sessions(log);
  const writes = new Set<Promise<unknown>>();
  let isStopping = false;

  async function handle(request: Request, server: Server<UpgradedSocket>): Promise<Response | undefined> {
    const finished = new AbortController();
    try {
      if (isStopping) throw new StatusError("ServiceUnavailable", "the API server is stopping; try again");
      const session = await sessions.acquire(await authenticate(request), finished);
      server.timeout(request, 0);
      const result = await serve(session, request, finished.signal);
      if (!(result instanceof Response)) {
        const headers = { "sec-websocket-protocol": result.protocol };
        if (server.upgrade(request, { headers, data: new UpgradedSocket(result, finished) }))
          return undefined;
        throw new StatusError("BadRequest", "invalid WebSocket handshake");
      }
      if (isStreamed(request) && result.body !== null) {
        addAbortListener(request.signal, () => finished.abort());
        return new Response(relayed(result.body, finished, undefined), result);
      }
      finished.abort();
      return result;
    } catch (error) {
      finished.abort();
      return errorResponse(error, request);
    }
  }

  const server = Bun.serve<UpgradedSocket>({
    ...listen,
    development: false,
    reusePort: false,
    // Longer than the idle timeouts of the ingress and of client-go, so that the client closes a connection.
    idleTimeout: 120,
    websocket: socketHandler,
    fetch(request, self) {
      const response = handle(request, self);
      if (request.method !== "GET") writes.add(response);
      return response.finally(() => writes.delete(response));
    },
  });
  return {
    port: server.port ?? listen.port,
    async stop() {
      isStopping = true;
      await Promise.all(writes);
      const isReconciled = await sessions.close();
      // Bun's promise keeps waiting for a WebSocket that the server has closed.
      void server.stop(true);
      return { isReconciled };
    },
  };
}
