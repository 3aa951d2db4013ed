/** A WebSocket of `exec`, `attach` or `forward` between a visitor and the agent. Each side is read only while the other takes it. */
import type { Server, ServerWebSocket } from "bun";
import { ProblemError } from "../../../model/problem.ts";
import { firstMessageMs, type SocketEnd } from "../server/visit.ts";
import type { Visitor } from "./visitor.ts";

/** A client keeps a quarter of this unacknowledged at most, and the agent reads all that comes. */
const unsentInputBytesMax = 1024 * 1024;
const openingMs = 10_000;

/** The path becomes part of an address that also names the agent's socket, so no other is taken. */
export function isSession({ headers, url }: Request): boolean {
  return (
    headers.get("upgrade")?.toLowerCase() === "websocket" &&
    /^\/v1\/deployments\/[\w.-]+\/[\w.-]+\/(exec|attach|forward)$/.test(new URL(url).pathname)
  );
}

/** False: the agent has refused, and the same request without the upgrade tells why. */
export async function passSession(
  visitor: Visitor,
  request: Request,
  server: Server<SocketEnd>,
): Promise<boolean> {
  const { pathname, search } = new URL(request.url);
  const leave = visitor.takePlace();
  const inner = visitor.connect(pathname + search);
  const closed = new AbortController();
  let outer: ServerWebSocket<SocketEnd> | undefined;
  let timer = setTimeout(() => inner.terminate(), openingMs);
  inner.binaryType = "arraybuffer";
  inner.addEventListener("close", ({ code }) => {
    clearTimeout(timer);
    closed.abort();
    leave();
    outer?.close(code === 1000 ? code : 1011);
  });
  visitor.ended.addEventListener("abort", () => inner.terminate(), { signal: closed.signal });
  const isOpen = await new Promise<boolean>((resolve) => {
    inner.addEventListener("open", () => resolve(true));
    inner.addEventListener("close", () => resolve(false));
  });
  if (!isOpen) return false;
  clearTimeout(timer);
  timer = setTimeout(() => inner.terminate(), firstMessageMs);

  const data: SocketEnd = {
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
    // The agent ends the process when its connection goes.
    close: () => inner.terminate(),
  };
  if (server.upgrade(request, { data })) return true;
  inner.terminate();
  throw new ProblemError({ code: "invalid-request", message: "this is no handshake of a WebSocket" });
}
