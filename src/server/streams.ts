/** Answers that go on: newline-delimited JSON and server-sent events, pulled at the reader's pace. */
import { ProblemError } from "../model/problem.ts";
import { problemOf } from "./problem-status.ts";

const encoder = new TextEncoder();

/** One JSON value a line; a failure on the way is a last line `{"problem": ...}`. */
export function linesResponse<T>(items: AsyncIterable<T>, abort: AbortController): Response {
  return streamResponse(items, abort, "application/x-ndjson", {
    item: (item) => `${JSON.stringify(item)}\n`,
    failure: (error) => `${JSON.stringify({ problem: problemOf(error) })}\n`,
  });
}

/** Server-sent events; a failure on the way is a last event named `problem`. */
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
 * Bytes as they are.
 * What fails before the first piece rejects; what fails after it breaks the connection,
 * so that nobody takes a part for the whole.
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
        // An error given here is printed to standard error by the server, trace and all.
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

/** Pieces of the answer are about this long when there is much to say. */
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
  // The agent's own reason to end it is the last line, whether or not the items end by the signal.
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
      // What comes within one turn of the loop goes out as one piece.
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
