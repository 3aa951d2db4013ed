/**
 * Handles an authenticated request from a page. Shared by the loopback server and the server behind the
 * ingress.
 */
import type { Server, ServerWebSocket, WebSocketHandler } from "bun";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pageBytesMax, subprotocol } from "../page-messages.ts";
import { json } from "./responses.ts";
import type { SharedWatch } from "./shared-watch.ts";
import { PageSocket } from "./page-socket.ts";
import { handleRequest } from "./request-handlers.ts";
import { problemFor, type PageAccess } from "./page-access.ts";
import { streamLogs, streamShell, type ReplicaStream } from "./replica-streams.ts";

export const firstMessageMs = 10_000;

export interface PageSession {
  readonly reach: PageAccess;
  /** The fleet watch, shared only among sessions with the same access (`reach`). */
  readonly watch: SharedWatch;
  /** Aborts when the session ends, which closes its streams. */
  readonly ended: AbortSignal;
  /**
   * Counts a stream or request against the concurrency limit, and returns a function that undoes the count.
   * Throws ProblemError if the limit is reached.
   */
  acquireSlot(kind: "stream" | "question"): () => void;
}

/** The handlers of one WebSocket. */
export interface SocketHandlers {
  open(socket: ServerWebSocket<SocketHandlers>): void;
  message(data: string | Uint8Array<ArrayBuffer>): void;
  drain(): void;
  close(): void;
}

export const socketHandler: WebSocketHandler<SocketHandlers> = {
  maxPayloadLength: pageBytesMax,
  // The streams apply their own backpressure, so this limit should never be reached. Above the limit Bun
  // would drop messages silently, so the socket is closed instead.
  backpressureLimit: 256 * 1024 * 1024,
  closeOnBackpressureLimit: true,
  open: (socket) => socket.data.open(socket),
  message: (socket, data) => socket.data.message(data),
  drain: (socket) => socket.data.drain(),
  close: (socket) => socket.data.close(),
};

const replicaStreams = new Map<string, ReplicaStream>([
  ["/logs", streamLogs],
  ["/shell", streamShell],
]);

/** Returns the response, or undefined if the request was upgraded to a WebSocket. */
export async function handlePageRequest(
  session: PageSession,
  request: Request,
  server: Server<SocketHandlers>,
): Promise<Response | undefined> {
  const path = new URL(request.url).pathname;
  if (path === "/watch" || replicaStreams.has(path)) {
    const data = socketHandlersOf(session, replicaStreams.get(path));
    if (server.upgrade(request, { data, headers: { "sec-websocket-protocol": subprotocol } }))
      return undefined;
    throw new ProblemError({ code: "invalid-request", message: `${path} requires a WebSocket connection` });
  }
  const release = session.acquireSlot("question");
  // Disable the server's timeout, because the API client has its own timeout.
  server.timeout(request, 0);
  return json(await handleRequest(session.reach, path, request).finally(release));
}

/** Returns the handlers for `stream`, or for the watch if `stream` is undefined. */
function socketHandlersOf(session: PageSession, stream: ReplicaStream | undefined): SocketHandlers {
  const { reach: access, watch, ended } = session;
  let page: PageSocket | undefined;
  return {
    open(socket) {
      const own = (page = new PageSocket(socket));
      if (ended.aborted) return own.close();
      try {
        own.closed.addEventListener("abort", session.acquireSlot("stream"));
      } catch (error) {
        const problem = problemFor(access, error);
        own.sendJson(stream === undefined ? { lost: problem } : { problem });
        return own.close();
      }
      ended.addEventListener("abort", () => own.close(), { signal: own.closed });
      if (stream === undefined) watch.serve(own);
      else beginAtFirstMessage(access, own, stream);
    },
    message(data) {
      try {
        page?.onMessage(data);
      } catch (error) {
        page?.sendJson({ problem: problemFor(access, error) });
        page?.close();
      }
    },
    drain: () => page?.onDrain(),
    close: () => page?.close(),
  };
}

function beginAtFirstMessage(access: PageAccess, page: PageSocket, stream: ReplicaStream): void {
  const timer = setTimeout(() => page.close(), firstMessageMs).unref();
  page.onMessage = async (first) => {
    clearTimeout(timer);
    page.onMessage = () => {};
    page.sendJson(
      await stream(access, page, String(first)).catch((error: unknown) => ({
        problem: problemFor(access, error),
      })),
    );
    page.close();
  };
}
