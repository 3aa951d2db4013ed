import { expect, test } from "bun:test";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MusterClient } from "../muster-client.ts";

const stored = { kind: "backoff", cause: "app: cannot run the hook before the stop: muster-withheld" };
const derived = { reason: "pre-stop-failed", message: "app: cannot run the preStop hook: muster-withheld" };
const newer = { kind: "backoff", cause: "a new text", reason: "new-code", message: "a new message" };

test.each([
  ["0.3.0", stored, { ...stored, ...derived }],
  ["a newer release", newer, newer],
])("events from an agent of %s have a reason and a message", async (_release, sent, expected) => {
  using directory = mkdtempDisposableSync(join(tmpdir(), "muster-"));
  const unix = join(directory.path, "muster.sock");
  const line = { event: "shop/web", version: "1", is: sent };
  using _agent = Bun.serve({
    unix,
    fetch: ({ method }) =>
      new Response(method === "GET" ? `data: ${JSON.stringify(sent)}\n\n` : `${JSON.stringify(line)}\n`),
  });
  const { signal } = new AbortController();
  const client = new MusterClient(unix, signal);
  const events = client.events({ namespace: "shop", name: "web" }, { follow: false, sinceIndex: 0, signal });
  expect<unknown>(await Array.fromAsync(events)).toEqual([expected]);
  expect<unknown>(await Array.fromAsync(client.watch({}, signal))).toEqual([{ ...line, is: expected }]);
});
