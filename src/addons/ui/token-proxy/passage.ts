/** A request of the API on its way to the agent, and the answer on its way back. Neither is held in memory. */
import { guardHeaders } from "../server/admission.ts";
import type { Visitor } from "./visitor.ts";

/** What the API reads. Any other header stays outside, above all those by which a program asks for somebody. */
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
];

const answerHeaders = ["content-type", "etag", "allow", "www-authenticate", "muster-secret", "muster-stale"];

/** What a stream's reader passes over. Proxies and routers cut a connection that carries nothing for a minute. */
const beats = new Map([
  ["application/x-ndjson", "\n"],
  ["text/event-stream", ":\n"],
]);

export async function pass(visitor: Visitor, request: Request, beatMs: number): Promise<Response> {
  const { pathname, search } = new URL(request.url);
  const leave = visitor.takePlace();
  const over = new AbortController();
  const signal = AbortSignal.any([over.signal, request.signal, visitor.ended]);
  if (signal.aborted) leave();
  signal.addEventListener("abort", leave);
  try {
    const answer = await visitor.fetch(pathname + search, {
      method: request.method,
      headers: picked(request.headers, requestHeaders),
      body: request.body,
      signal,
    });
    const head = {
      status: answer.status,
      headers: { ...picked(answer.headers, answerHeaders), ...guardHeaders },
    };
    if (answer.body === null || request.method === "HEAD") {
      over.abort();
      return new Response(null, head);
    }
    const beat = beats.get(answer.headers.get("content-type") ?? "");
    return new Response(relayed(answer.body, over, beat === undefined ? undefined : { beat, beatMs }), head);
  } catch (error) {
    over.abort();
    throw error;
  }
}

function picked(headers: Headers, names: readonly string[]): Record<string, string> {
  return Object.fromEntries([...headers].filter(([name]) => names.includes(name)));
}

const newline = 0x0a;

/** At the reader's pace. Aborts `over` at its end. */
function relayed(
  body: ReadableStream<Uint8Array>,
  over: AbortController,
  beating: { readonly beat: string; readonly beatMs: number } | undefined,
): ReadableStream<Uint8Array> {
  const reader = body.getReader();
  let isBetweenLines = true;
  let timer: Timer | undefined;
  return new ReadableStream({
    async pull(controller) {
      if (beating !== undefined && isBetweenLines) {
        const beat = (): void => {
          if ((controller.desiredSize ?? 0) > 0) controller.enqueue(Buffer.from(beating.beat));
        };
        timer = setInterval(beat, beating.beatMs);
      }
      try {
        const { done, value } = await reader.read();
        if (done) {
          controller.close();
          return over.abort();
        }
        isBetweenLines = value.at(-1) === newline;
        controller.enqueue(value);
      } catch {
        // The connection breaks, so that nobody takes a part for the whole. The server would print an error given here.
        controller.error(undefined);
        over.abort();
      } finally {
        clearInterval(timer);
      }
    },
    cancel() {
      clearInterval(timer);
      over.abort();
    },
  });
}
