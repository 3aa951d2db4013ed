import { expect, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Interrupted } from "../failures.ts";
import { MusterClient } from "../muster-client.ts";

test.each([200, 404])(
  "Ctrl-C within the body of a response with status %d is an interruption",
  async (status) => {
    using stack = new DisposableStack();
    const directory = stack.adopt(mkdtempSync(join(tmpdir(), "muster-")), (one) =>
      rmSync(one, { recursive: true }),
    );
    const unix = join(directory, "muster.sock");
    const start = (body: ReadableStreamDefaultController): void => body.enqueue("{");
    const server = Bun.serve({ unix, fetch: () => new Response(new ReadableStream({ start }), { status }) });
    stack.defer(() => void server.stop(true));
    const interruption = new AbortController();
    const realFetch = fetch;
    const fetchAndInterrupt = async (...request: Parameters<typeof fetch>): Promise<Response> => {
      const response = await realFetch(...request);
      setImmediate(() => interruption.abort());
      return response;
    };
    stack.use(
      spyOn(globalThis, "fetch").mockImplementation(
        Object.assign(fetchAndInterrupt, { preconnect: fetch.preconnect }),
      ),
    );
    const failure = await new MusterClient(unix, interruption.signal)
      .status()
      .catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(Interrupted);
  },
);
