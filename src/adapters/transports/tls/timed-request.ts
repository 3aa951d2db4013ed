/** The timeout of a request to a peer. */
import { shortId, type NodeId } from "../../../model/ids.ts";
import { TransportError } from "../../../ports/transport.ts";
import type { PendingResponse } from "./client-session.ts";

/**
 * A timeout that fires this much too late means that this process stalled. The peer may have stalled too, if
 * both share a host.
 */
const stallMs = 100;
const catchUpMs = 1_000;

/** Runs `begin`, which starts a request and returns the function that cancels the request on timeout. */
export function timedRequest<T>(
  peer: NodeId,
  timeoutMs: number,
  begin: (response: PendingResponse<T>) => () => void,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    let forget: () => void = () => undefined;
    const cancel = stallAwareTimeout(timeoutMs, () => {
      const message = `node ${shortId(peer)} did not respond within ${Math.round(timeoutMs)} ms`;
      reject(new TransportError(message, { code: "timeout", peer, timeoutMs }));
      forget();
    });
    forget = begin({
      resolve: (value) => {
        cancel();
        resolve(value);
      },
      reject: (error) => {
        cancel();
        reject(error);
      },
    });
  });
}

/**
 * Starts a timeout, and returns a function that cancels it. The timeout is extended if this process stalled,
 * because the response may have arrived unread.
 */
function stallAwareTimeout(timeoutMs: number, expire: () => void): () => void {
  const latestAtMs = performance.now() + timeoutMs + stallMs;
  let timer = setTimeout(() => {
    if (performance.now() < latestAtMs) expire();
    else timer = setTimeout(expire, Math.min(timeoutMs, catchUpMs));
  }, timeoutMs);
  return () => clearTimeout(timer);
}
