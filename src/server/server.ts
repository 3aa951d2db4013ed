/**
 * The HTTP API server of one node. Listens on a Unix socket that only the agent's system account can open, on
 * the sockets of users and programs, and optionally on loopback.
 */
import type { Server } from "bun";
import { chmodSync } from "node:fs";
import { manualCommand } from "../model/problems/advice-text.ts";
import { errorMessage } from "../model/error-message.ts";
import { rootCaller } from "../model/permissions/caller.ts";
import { ProblemError } from "../model/problems/problem.ts";
import type { NodeApi } from "../node/node-api.ts";
import { bearerAuthenticator, grantAuthenticator } from "./access-token.ts";
import { frameBytesMax } from "../api/exec-frames.ts";
import type { ExecSocket } from "./http/exec-socket.ts";
import { scrapeEndpoints } from "./endpoints/fleet-endpoints.ts";
import { serveUserSockets, type UserSocketsOptions } from "./users/user-sockets.ts";
import { ProgramSockets, type ProgramsOptions } from "./programs/program-sockets.ts";
import { problemResponse } from "./http/problem-status.ts";
import { RequestMeter, type Routes } from "./http/request-meter.ts";
import type { Authenticator } from "./http/requests.ts";
import { createRoutes, endpoints } from "./routes.ts";
import { clearSocketFile } from "./socket-file.ts";
import type { RequestObserverFactory } from "./http/request-observer.ts";

export interface ApiOptions {
  readonly socketPath: string;
  /**
   * Also listen on this loopback address, to which every user of the machine can connect. Port 0 picks a free
   * port. A client with the token has all of the agent's permissions.
   */
  readonly loopback?: {
    readonly hostname: "127.0.0.1" | "::1";
    readonly port: number;
    readonly token: string;
  };
  /** Also serve `/metrics` and `/targets`, and nothing else, on this address, to holders of a token. */
  readonly metrics?: { readonly hostname: string; readonly port: number };
  /** Also serve each user who has access, on a separate socket. */
  readonly users?: UserSocketsOptions;
  /** Also serve each replica with `api`, on a separate socket. */
  readonly programs?: ProgramsOptions;
}

export interface Api {
  /** The bound loopback port. */
  readonly port: number | undefined;
  /** The bound port of the metrics listener. */
  readonly metricsPort: number | undefined;
  /** Stops accepting requests, waits up to `graceMs` for those in flight, then closes their connections. */
  close(graceMs: number): Promise<void>;
}

/**
 * Starts the API server and resolves once it is listening. Throws ProblemError `conflict` if another agent is
 * using the socket.
 */
export async function createApi(api: NodeApi, options: ApiOptions): Promise<Api> {
  await clearSocketFile(options.socketPath);
  const meter = new RequestMeter();
  const parts = { api, meter };
  const handlersFor = (authenticate: Authenticator, observerOf?: RequestObserverFactory) =>
    handlers(createRoutes(endpoints, parts, authenticate, observerOf), meter);
  const servers: Server<ExecSocket>[] = [];
  // Restrict the umask, because otherwise anyone could open the socket between its creation and the chmod.
  const umask = process.umask(0o177);
  try {
    servers.push(
      Bun.serve<ExecSocket, string>({
        unix: options.socketPath,
        ...handlersFor(() => rootCaller),
      }),
    );
  } finally {
    process.umask(umask);
  }
  chmodSync(options.socketPath, 0o600);
  const listen = (
    at: { hostname: string; port: number },
    handled: ReturnType<typeof handlers>,
    setting: string,
  ): number => {
    try {
      const server = Bun.serve<ExecSocket, string>({ ...at, ...handled });
      servers.push(server);
      return server.port ?? at.port;
    } catch (error) {
      throw new ProblemError(
        {
          code: "conflict",
          message: `cannot listen on ${at.hostname}:${at.port}: ${errorMessage(error)}`,
          next: `choose another address or port with ${setting}`,
        },
        { cause: error },
      );
    }
  };
  const serve = (unix: string, authenticate: Authenticator, observerOf?: RequestObserverFactory) =>
    Bun.serve<ExecSocket, string>({ unix, ...handlersFor(authenticate, observerOf) });
  let programs: ProgramSockets | undefined;
  let port: number | undefined;
  let metricsPort: number | undefined;
  try {
    const { loopback, metrics } = options;
    if (loopback !== undefined) {
      const { token, ...at } = loopback;
      port = listen(at, handlersFor(bearerAuthenticator(token)), "--api-port");
    }
    if (metrics !== undefined) {
      const routes = createRoutes(scrapeEndpoints, parts, grantAuthenticator(api.access));
      metricsPort = listen(metrics, handlers(routes, meter), "--metrics-listen");
    }
    programs = options.programs && new ProgramSockets(api.access, serve, options.programs);
    if (programs !== undefined) await api.programs.serveWith(programs);
  } catch (error) {
    await Promise.all(servers.map((server) => server.stop(true)));
    throw error;
  }
  const users = options.users && (await serveUserSockets(api.access, serve, options.users));
  return {
    port,
    metricsPort,
    async close(graceMs) {
      const stopped = Promise.all(servers.map((server) => server.stop(false)));
      const forceCloseTimer = setTimeout(() => {
        for (const server of servers) void server.stop(true);
      }, graceMs);
      await Promise.all([stopped, users?.close(graceMs), programs?.close(graceMs)]);
      clearTimeout(forceCloseTimer);
    },
  };
}

/** The HTTP status for a path that exists but does not support the request's method (RFC 9110, 15.5.6). */
const methodNotAllowed = 405;

/** Returns the options for Bun.serve, except the listen address. */
export function handlers(routes: Routes, meter: RequestMeter) {
  const known = Object.entries(routes).map(([path, methods]) => ({
    pattern: new RegExp(`^${path.replaceAll(/:[^/]+/g, "[^/]+")}$`),
    methods: Object.keys(methods),
  }));
  return {
    // Archives may have any size. All other bodies are limited where they are read.
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    routes,
    fetch(request: Request): Response {
      const { pathname } = new URL(request.url);
      const allowedMethods = known.find(({ pattern }) => pattern.test(pathname))?.methods;
      const response = problemResponse({
        code: "not-found",
        message: `there is no ${request.method} ${pathname}`,
        next: `${manualCommand("reference/api")} lists every path`,
        isUnknownRoute: true,
      });
      const status = allowedMethods === undefined ? response.status : methodNotAllowed;
      meter.observe({ method: "any", route: "none", status }, 0);
      if (allowedMethods === undefined) return response;
      response.headers.set(
        "allow",
        [...allowedMethods, ...(allowedMethods.includes("GET") ? ["HEAD"] : [])].join(", "),
      );
      return new Response(response.body, { status, headers: response.headers });
    },
    websocket: {
      // No idle timeout: a session may be silent indefinitely, and Bun responds to pings automatically.
      idleTimeout: 0,
      maxPayloadLength: frameBytesMax,
      message: (socket: Bun.ServerWebSocket<ExecSocket>, data: string | Uint8Array) =>
        socket.data.message(socket, data),
      drain: (socket: Bun.ServerWebSocket<ExecSocket>) => socket.data.drain(),
      close: (socket: Bun.ServerWebSocket<ExecSocket>) => socket.data.closed(),
    },
  };
}
