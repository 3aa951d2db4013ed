/** Proxies an `exec`, `attach` or `forward` WebSocket between a client and the agent, with backpressure. */
import type { Server, ServerWebSocket } from "bun";
import { ProblemError } from "../../../model/problems/problem.ts";
import { firstMessageMs, type SocketHandlers } from "../server/page-session.ts";
import type { TokenHolder } from "../../tokens/token-holder.ts";

/**
 * Limit on input that is buffered for the agent. Normal use never reaches it: the CLI keeps at most a quarter
 * of this amount unacknowledged, and the agent always reads its input.
 */
const unsentInputBytesMax = 1024 * 1024;
const openingMs = 10_000;

/**
 * Returns whether the request opens an `exec`, `attach` or `forward` WebSocket. The request path is matched
 * strictly, so that it cannot alter the socket path in the `ws+unix:` URL to which it is appended.
 */
export function isSession({ headers, url }: Request): boolean {
  return (
    headers.get("upgrade")?.toLowerCase() === "websocket" &&
    /^\/v1\/deployments\/[\w.-]+\/[\w.-]+\/(exec|attach|forward)$/.test(new URL(url).pathname)
  );
}

/**
 * Proxies the WebSocket. Returns false if the agent rejects the handshake. A rejected handshake exposes no
 * error message, so the caller repeats the request as plain HTTP to get the reason.
 */
export async function proxySession(
  holder: TokenHolder,
  request: Request,
  server: Server<SocketHandlers>,
): Promise<boolean> {
  const { pathname, search } = new URL(request.url);
  const release = holder.acquireSlot();
  const inner = holder.connect(pathname + search);
  const closed = new AbortController();
  let outer: ServerWebSocket<SocketHandlers> | undefined;
  let timer = setTimeout(() => inner.terminate(), openingMs);
  inner.binaryType = "arraybuffer";
  inner.addEventListener("close", ({ code }) => {
    clearTimeout(timer);
    closed.abort();
    release();
    outer?.close(code === 1000 ? code : 1011);
  });
  holder.ended.addEventListener("abort", () => inner.terminate(), { signal: closed.signal });
  const isOpen = await new Promise<boolean>((resolve) => {
    inner.addEventListener("open", () => resolve(true));
    inner.addEventListener("close", () => resolve(false));
  });
  if (!isOpen) return false;
  clearTimeout(timer);
  timer = setTimeout(() => inner.terminate(), firstMessageMs);

  const data: SocketHandlers = {
    open(socket) {
      outer = socket;
      if (closed.signal.aborted) socket.close(1011);
      inner.addEventListener("message", (event) => socket.send(event.data) === -1 && inner.pause());
    },
    message(message) {
      clearTimeout(timer);
      if (inner.bufferedAmount > unsentInputBytesMax) inner.terminate();
      else if (inner.readyState === WebSocket.OPEN) inner.send(message);
    },
    drain: () => void inner.resume(),
    // Closing the connection to the agent makes the agent stop the session's process.
    close: () => inner.terminate(),
  };
  if (server.upgrade(request, { data })) return true;
  inner.terminate();
  throw new ProblemError({ code: "invalid-request", message: "invalid WebSocket handshake" });
}
