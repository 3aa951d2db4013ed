/** Streaming responses with backpressure: newline-delimited JSON, server-sent events and raw bytes. */
import { ProblemError } from "../../model/problems/problem.ts";
import { problemOf } from "./problem-status.ts";

const encoder = new TextEncoder();

/** Streams one JSON value per line. If the source fails, the last line is `{"problem": ...}`. */
export function linesResponse<T>(items: AsyncIterable<T>, abort: AbortController): Response {
  return streamResponse(items, abort, "application/x-ndjson", {
    item: (item) => `${JSON.stringify(item)}\n`,
    failure: (error) => `${JSON.stringify({ problem: problemOf(error) })}\n`,
  });
}

/** Streams server-sent events. If the source fails, the last event is named `problem`. */
export function eventsResponse<T>(
  items: AsyncIterable<T>,
  abort: AbortController,
  id: (item: T) => string,
): Response {
  return streamResponse(items, abort, "text/event-stream", {
    item: (item) => `id: ${id(item)}\ndata: ${JSON.stringify(item)}\n\n`,
    failure: (error) => `event: problem\ndata: ${JSON.stringify(problemOf(error))}\n\n`,
  });
}

/**
 * Streams raw bytes. Rejects if the source fails before the first chunk. A later failure breaks the
 * connection, so that the client cannot mistake a partial response for a complete one.
 */
export async function bytesResponse(
  source: AsyncIterable<Uint8Array>,
  abort: AbortController,
  contentType: string,
): Promise<Response> {
  const pieces = source[Symbol.asyncIterator]();
  let next: IteratorResult<Uint8Array> | undefined = await pieces.next();
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      try {
        const { done, value } = next ?? (await pieces.next());
        next = undefined;
        abort.signal.throwIfAborted();
        if (done !== true) return controller.enqueue(value);
        controller.close();
        abort.abort();
      } catch {
        abort.abort();
        await pieces.return?.().catch(() => {});
        // Pass no error object, because Bun's HTTP server would print the error and its stack trace to
        // standard error.
        controller.error(undefined);
      }
    },
    async cancel() {
      abort.abort();
      await pieces.return?.();
    },
  });
  return new Response(body, { headers: { "content-type": contentType } });
}

interface StreamFormat<T> {
  readonly item: (item: T) => string;
  readonly failure: (error: unknown) => string;
}

/** Approximate chunk size when much data is pending. */
const pieceLength = 32 * 1024;

function streamResponse<T>(
  items: AsyncIterable<T>,
  abort: AbortController,
  contentType: string,
  format: StreamFormat<T>,
): Response {
  let text = "";
  let isOver = false;
  let isCancelled = false;
  let wakeReader = (): void => {};
  let wakeWriter = (): void => {};
  // If the agent aborts the stream with a problem, send the problem as the last line, even if `items` ignores
  // the abort signal.
  const refuse = (): void => {
    const reason: unknown = abort.signal.reason;
    if (isOver || !(reason instanceof ProblemError)) return;
    text += format.failure(reason);
    isOver = true;
    wakeReader();
    wakeWriter();
  };
  if (abort.signal.aborted) refuse();
  else abort.signal.addEventListener("abort", refuse, { once: true });
  const fill = async (): Promise<void> => {
    try {
      for await (const item of items) {
        if (isCancelled || isOver) break;
        text += format.item(item);
        wakeReader();
        if (text.length >= pieceLength) await new Promise<void>((resolve) => (wakeWriter = resolve));
      }
    } catch (error) {
      if (!abort.signal.aborted) text += format.failure(error);
    }
    isOver = true;
    abort.abort();
    wakeReader();
  };
  const body = new ReadableStream<Uint8Array>({
    start() {
      void fill();
    },
    async pull(controller) {
      if (text === "" && !isOver) await new Promise<void>((resolve) => (wakeReader = resolve));
      // Batch everything produced within one event loop iteration into one chunk.
      await new Promise<void>((resolve) => setImmediate(resolve));
      if (isCancelled) return;
      if (text !== "") controller.enqueue(encoder.encode(text));
      text = "";
      if (isOver) controller.close();
      else wakeWriter();
    },
    cancel() {
      isCancelled = true;
      abort.abort();
      wakeWriter();
    },
  });
  return new Response(body, { headers: { "content-type": contentType, "cache-control": "no-store" } });
}
