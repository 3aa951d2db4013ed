/** Proxies an API request to the agent, and its response back. Both bodies are streamed. */
import { securityHeaders } from "../server/authentication.ts";
import { relayed } from "../../tokens/relayed-body.ts";
import type { TokenHolder } from "../../tokens/token-holder.ts";

/**
 * Allowlist of request headers. All others are dropped, in particular the headers that would let a client use
 * the add-on's permissions to act as another user.
 */
export const requestHeaders: readonly string[] = [
  "accept",
  "content-type",
  "content-length",
  "idempotency-key",
  "if-held",
  "if-match",
  "if-none-match",
  "last-event-id",
  "muster-order",
  "muster-pins",
  "muster-protocol",
  "muster-shares-with",
  "muster-editor-of",
];

const responseHeaders = [
  "content-type",
  "etag",
  "allow",
  "www-authenticate",
  "muster-secret",
  "muster-stale",
];

/**
 * Keep-alive data by content type. Clients of such a stream ignore this data. Without keep-alives, proxies
 * and routers would close a connection that is idle for a minute.
 */
const keepAlives = new Map([
  ["application/x-ndjson", "\n"],
  ["text/event-stream", ":\n"],
]);

export async function proxyRequest(holder: TokenHolder, request: Request, beatMs: number): Promise<Response> {
  const { pathname, search } = new URL(request.url);
  const release = holder.acquireSlot();
  const finished = new AbortController();
  const signal = AbortSignal.any([finished.signal, request.signal, holder.ended]);
  if (signal.aborted) release();
  signal.addEventListener("abort", release);
  try {
    const response = await holder.fetch(pathname + search, {
      method: request.method,
      headers: picked(request.headers, requestHeaders),
      body: request.body,
      signal,
    });
    const head = {
      status: response.status,
      headers: { ...picked(response.headers, responseHeaders), ...securityHeaders },
    };
    if (response.body === null || request.method === "HEAD") {
      finished.abort();
      return new Response(null, head);
    }
    const beat = keepAlives.get(response.headers.get("content-type") ?? "");
    return new Response(
      relayed(response.body, finished, beat === undefined ? undefined : { beat, beatMs }),
      head,
    );
  } catch (error) {
    finished.abort();
    throw error;
  }
}

function picked(headers: Headers, names: readonly string[]): Record<string, string> {
  return Object.fromEntries([...headers].filter(([name]) => names.includes(name)));
}
