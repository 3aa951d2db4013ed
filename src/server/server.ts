/** The HTTP API of one node: on a unix socket that only its owner can open, on those of people and programs, and if asked for on loopback. */
import type { Server } from "bun";
import { chmodSync } from "node:fs";
import { rootCaller } from "../model/rights/caller.ts";
import { ProblemError } from "../model/problem.ts";
import type { NodeApi } from "../node/node-api.ts";
import { holderOf } from "./access-token.ts";
import { frameBytesMax } from "../api/exec-frames.ts";
import type { ExecSocket } from "./exec-socket.ts";
import { scrapeEndpoints } from "./endpoints/fleet-endpoints.ts";
import { servePeople, type PeopleOptions } from "./people/people-sockets.ts";
import { ProgramSockets, type ProgramsOptions } from "./programs/program-sockets.ts";
import { problemResponse } from "./problem-status.ts";
import { RequestMeter, type Routes } from "./request-meter.ts";
import type { WhoCalls } from "./requests.ts";
import { createRoutes, endpoints } from "./routes.ts";
import { clearSocketFile } from "./socket-file.ts";
import type { WitnessOf } from "./witness.ts";

export interface ApiOptions {
  readonly socketPath: string;
  /**
   * Also listen on this loopback address, which every user of the machine can connect to; port 0 lets the system
   * choose. Whoever shows the token has all the rights of the agent.
   */
  readonly loopback?: {
    readonly hostname: "127.0.0.1" | "::1";
    readonly port: number;
    readonly token: string;
  };
  /** Also serve `/metrics` and `/targets` on this address, and nothing else: whoever can connect may read them. */
  readonly metrics?: { readonly hostname: string; readonly port: number };
  /** Also serve each person who has access, on a socket of their own. */
  readonly people?: PeopleOptions;
  /** Also serve each replica with `api`, on a socket of its own. */
  readonly programs?: ProgramsOptions;
}

export interface Api {
  /** The loopback port that is listened on. */
  readonly port: number | undefined;
  /** The port on which metrics alone are served. */
  readonly metricsPort: number | undefined;
  /** Takes no new requests, waits at most `graceMs` for the ones under way, then cuts them. */
  close(graceMs: number): Promise<void>;
}

/** Resolves when requests are answered. Throws ProblemError `conflict` when another agent has the socket. */
export async function createApi(api: NodeApi, options: ApiOptions): Promise<Api> {
  await clearSocketFile(options.socketPath);
  const meter = new RequestMeter();
  const parts = { api, meter };
  const handlersFor = (whoCalls: WhoCalls, witnessOf?: WitnessOf) =>
    handlers(createRoutes(endpoints, parts, whoCalls, witnessOf), meter);
  const servers: Server<ExecSocket>[] = [];
  // The file is made with the umask: between making it and chmod anybody could open it.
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
          message: `cannot listen on ${at.hostname}:${at.port}`,
          next: `choose another port with ${setting}`,
        },
        { cause: error },
      );
    }
  };
  const serve = (unix: string, whoCalls: WhoCalls, witnessOf?: WitnessOf) =>
    Bun.serve<ExecSocket, string>({ unix, ...handlersFor(whoCalls, witnessOf) });
  let programs: ProgramSockets | undefined;
  let port: number | undefined;
  let metricsPort: number | undefined;
  try {
    const { loopback, metrics } = options;
    if (loopback !== undefined) {
      const { token, ...at } = loopback;
      port = listen(at, handlersFor(holderOf(token)), "--api-port");
    }
    if (metrics !== undefined) {
      const routes = createRoutes(scrapeEndpoints, parts, () => rootCaller);
      metricsPort = listen(metrics, handlers(routes, meter), "--metrics-listen");
    }
    programs = options.programs && new ProgramSockets(api.access, serve, options.programs);
    if (programs !== undefined) await api.programs.serveWith(programs);
  } catch (error) {
    await Promise.all(servers.map((server) => server.stop(true)));
    throw error;
  }
  const people = options.people && (await servePeople(api.access, serve, options.people));
  return {
    port,
    metricsPort,
    async close(graceMs) {
      const stopped = Promise.all(servers.map((server) => server.stop(false)));
      const cut = setTimeout(() => {
        for (const server of servers) void server.stop(true);
      }, graceMs);
      await Promise.all([stopped, people?.close(graceMs), programs?.close(graceMs)]);
      clearTimeout(cut);
    },
  };
}

/** The path is there, and takes other methods (RFC 9110, 15.5.6). */
const methodNotAllowed = 405;

/** What Bun.serve takes, beside where it listens. */
export function handlers(routes: Routes, meter: RequestMeter) {
  const known = Object.entries(routes).map(([path, methods]) => ({
    pattern: new RegExp(`^${path.replaceAll(/:[^/]+/g, "[^/]+")}$`),
    methods: Object.keys(methods),
  }));
  return {
    // Archives may be of any length; everything else is bounded where it is read.
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    routes,
    fetch(request: Request): Response {
      const { pathname } = new URL(request.url);
      const taken = known.find(({ pattern }) => pattern.test(pathname))?.methods;
      const answer = problemResponse({
        code: "not-found",
        message: `there is no ${request.method} ${pathname}`,
        next: "docs/reference/api.md lists every path",
        isUnknownRoute: true,
      });
      const status = taken === undefined ? answer.status : methodNotAllowed;
      meter.seen({ method: "any", route: "none", status }, 0);
      if (taken === undefined) return answer;
      answer.headers.set("allow", [...taken, ...(taken.includes("GET") ? ["HEAD"] : [])].join(", "));
      return new Response(answer.body, { status, headers: answer.headers });
    },
    websocket: {
      // Bun answers pings by itself; a session may be silent for as long as it likes.
      idleTimeout: 0,
      maxPayloadLength: frameBytesMax,
      message: (socket: Bun.ServerWebSocket<ExecSocket>, data: string | Uint8Array) =>
        socket.data.message(socket, data),
      drain: (socket: Bun.ServerWebSocket<ExecSocket>) => socket.data.drain(),
      close: (socket: Bun.ServerWebSocket<ExecSocket>) => socket.data.closed(),
    },
  };
}
