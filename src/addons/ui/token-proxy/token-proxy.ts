/**
 * The ui add-on's HTTP server, which serves the web dashboard and the API behind the ingress.
 *
 * `X-Forwarded-Proto` and `X-Forwarded-For` can be trusted, because only the ingress can reach the port (see
 * site.ts), and the ingress overwrites both headers. This file has no API client or socket of its own: every
 * request goes through a `TokenHolder`, which attaches the caller's token.
 */
import type { Server } from "bun";
import { isCrossOrigin } from "../server/authentication.ts";
import { fileHandler, json, errorResponse } from "../server/responses.ts";
import type { PageFiles } from "../server/page-files.ts";
import { problemFor } from "../server/page-access.ts";
import { handlePageRequest, socketHandler, type SocketHandlers } from "../server/page-session.ts";
import { proxyRequest } from "./http-proxy.ts";
import { isSession, proxySession } from "./websocket-proxy.ts";
import type { CreateTokenHolder } from "../../tokens/token-holder.ts";
import { TokenHolders } from "../../tokens/admission.ts";
import { notEncrypted } from "../../tokens/site.ts";
import type { PageTokenHolder } from "./page-token-holder.ts";

export interface TokenProxyOptions {
  /** The public host name, in lower case. */
  readonly host: string;
  readonly files: PageFiles;
  readonly createHolder: CreateTokenHolder<PageTokenHolder>;
  readonly listen: { readonly hostname: string; readonly port: number };
  /** The keep-alive interval of an idle stream. */
  readonly beatMs?: number;
}

export interface TokenProxy {
  readonly port: number;
  /**
   * Stops the server. Requests get `graceMs` to finish. Streams are then closed, and their clients reconnect
   * to another replica.
   */
  stop(graceMs: number): Promise<void>;
}

export function serveTokenProxy({
  host,
  files,
  createHolder,
  listen,
  beatMs = 20_000,
}: TokenProxyOptions): TokenProxy {
  const serveFile = fileHandler(files);
  const holders = new TokenHolders(createHolder);

  async function handle(request: Request, server: Server<SocketHandlers>): Promise<Response | undefined> {
    const { headers } = request;
    const requestedHost = headers.get("host")?.toLowerCase() ?? "";
    if (requestedHost.replace(/\.?(:\d{1,5})?$/, "") !== host)
      return errorResponse(
        { code: "forbidden", message: `the dashboard and API are only served at ${host}` },
        421,
      );
    if (headers.get("x-forwarded-proto") !== "https") return errorResponse(notEncrypted(host));
    const path = new URL(request.url).pathname;
    const isOfApi = path.startsWith("/v1/") || path === "/metrics";
    // Like the agent itself, reject every API request that comes from a web page. The dashboard uses its own
    // endpoints, not /v1.
    if (isOfApi ? headers.has("origin") : isCrossOrigin(request, "https"))
      return errorResponse({ code: "forbidden", message: "cross-origin requests are not allowed" });
    const file = serveFile(request);
    if (file !== undefined) return file;

    const holder = await holders.admit(request);
    try {
      if (path === "/session") return await holder.confirm().then(() => json(null));
      if (!isOfApi) return await handlePageRequest(holder, request, server);
      if (isSession(request) && (await proxySession(holder, request, server))) return undefined;
      // Disable Bun's idle timeout for this request, because the ingress enforces its own timeout.
      server.timeout(request, 0);
      return await proxyRequest(holder, request, beatMs);
    } catch (error) {
      return errorResponse(problemFor(holder.reach, error));
    }
  }

  const server = Bun.serve<SocketHandlers>({
    ...listen,
    development: false,
    reusePort: false,
    // Longer than the ingress's idle timeout, so that a connection is never closed just as a request arrives.
    idleTimeout: 120,
    // No size limit, because uploaded archives can have any size. No body is read before the request's token
    // is verified, and the agent limits the size of bodies other than archives.
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    fetch: (request, self) =>
      handle(request, self).catch((error: unknown) =>
        errorResponse(problemFor({ aimed: String, explained: (problem) => problem }, error)),
      ),
    // Bun pings an idle WebSocket before this timeout (in seconds) expires. The pings also stop the ingress
    // from closing the connection as idle.
    websocket: { ...socketHandler, idleTimeout: 48 },
  });
  return {
    port: server.port ?? listen.port,
    async stop(graceMs) {
      const { promise: graceOver, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, graceMs);
      await Promise.race([server.stop(), graceOver]);
      clearTimeout(timer);
      holders.close();
      void server.stop(true);
    },
  };
}
