/** A streamed response body with keep-alives, whose end the server can observe. */

const newline = 0x0a;

/** Relays a body with backpressure. Aborts `finished` when the body ends. */
export function relayed(
  body: ReadableStream<Uint8Array>,
  finished: AbortController,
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
          return finished.abort();
        }
        isBetweenLines = value.at(-1) === newline;
        controller.enqueue(value);
      } catch {
        // Abort the connection, so that the client cannot mistake a truncated body for a complete one. No
        // error object is passed, because Bun's server would print the error.
        controller.error(undefined);
        finished.abort();
      } finally {
        clearInterval(timer);
      }
    },
    cancel() {
      clearInterval(timer);
      finished.abort();
    },
  });
}
