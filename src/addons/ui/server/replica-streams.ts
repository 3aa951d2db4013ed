/** Relays log and shell streams between a page's WebSocket and the API client. */
import * as v from "valibot";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { StreamEnd, PageLogLine } from "../page-messages.ts";
import type { PageSocket } from "./page-socket.ts";
import { countSchema, namedEntries, nameSchema, parsed, authorize, type PageAccess } from "./page-access.ts";

/** Runs one stream. `first` is the page's first message. */
export type ReplicaStream = (access: PageAccess, page: PageSocket, first: string) => Promise<StreamEnd>;

const choiceEntries = { replica: v.exactOptional(countSchema), container: v.exactOptional(nameSchema) };
const logsSchema = v.object({
  ...namedEntries,
  ...choiceEntries,
  tail: v.pipe(countSchema, v.maxValue(10_000)),
  version: v.exactOptional(countSchema),
  previous: v.exactOptional(v.boolean()),
});

/** Log lines are batched over this interval, so that the page redraws once per batch. */
const batchMs = 50;
const batchCharacters = 64 * 1024;

export const streamLogs: ReplicaStream = async (access, page, first) => {
  const { namespace, name, ...query } = parsed(logsSchema, first);
  const key = authorize(access, "look", { namespace, name });
  const lines: PageLogLine[] = [];
  let characters = 0;
  let timer: Timer | undefined;
  function flush(): void {
    clearTimeout(timer);
    [timer, characters] = [undefined, 0];
    if (lines.length > 0) page.sendJson({ lines: lines.splice(0) });
  }
  const follow = query.previous !== true;
  try {
    for await (const line of access.client.logs(key, {
      ...query,
      follow,
      ...(follow && { history: true }),
      signal: page.closed,
    })) {
      lines.push(follow ? line : { ...line, name });
      // Count 200 extra characters per line for the JSON fields other than `text`, so that empty lines also
      // fill a batch.
      characters += line.text.length + 200;
      if (characters > batchCharacters) flush();
      else timer ??= setTimeout(flush, batchMs);
      await page.untilCaughtUp();
    }
  } finally {
    flush();
  }
  return { ended: true };
};

const side = v.pipe(countSchema, v.minValue(1), v.maxValue(0xffff));
const sizeSchema = v.object({ columns: side, rows: side });
const shellSchema = v.object({ ...namedEntries, ...choiceEntries, ...sizeSchema.entries });

/**
 * Limit on a shell's buffered input or output. The agent's exec stream has no backpressure, so output would
 * pile up for a slow page.
 */
const shellLagBytes = 8 * 1024 * 1024;

export const streamShell: ReplicaStream = async (access, page, first) => {
  const { namespace, name, columns, rows, ...choice } = parsed(shellSchema, first);
  const key = authorize(access, "change", { namespace, name });
  const request = { args: ["sh"], env: ["TERM=xterm-256color"], terminal: { columns, rows } };
  const opening = access.client.exec(key, choice, request);

  // Each input is chained on this promise, so that input stays in order and waits until the shell has
  // started.
  let inputQueue: Promise<unknown> = opening;
  let waitingBytes = 0;
  page.onMessage = (data) => {
    const input = typeof data === "string" ? parsed(sizeSchema, data) : data.slice();
    const bytes = data.length + 64;
    waitingBytes += bytes;
    if (waitingBytes > shellLagBytes) throw lagging("the shell is not reading its input");
    inputQueue = inputQueue
      .then(async () => {
        const session = await opening;
        if (input instanceof Uint8Array) await session.write(input);
        else session.resize(input.columns, input.rows);
        waitingBytes -= bytes;
      })
      // Write errors are ignored, because a failed shell is reported through its output stream.
      .catch(() => {});
  };

  const session = await opening;
  if (page.closed.aborted) session.kill();
  page.closed.addEventListener("abort", () => session.kill());
  page.sendJson({ started: true });
  for await (const { data } of session.output) {
    if (page.unsentBytes > shellLagBytes) throw lagging("the shell's output is too fast for the browser");
    page.send(data);
  }
  return { ended: true, exitCode: await session.exitCode };
};

function lagging(message: string): ProblemError {
  return new ProblemError({ code: "too-many-requests", message, next: "muster exec has no such limit" });
}
