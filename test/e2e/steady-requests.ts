/**
 * A load generator that requests the given URLs in turn, every few milliseconds and over a new connection
 * each time. It stops once stdin is closed and 100 requests were sent, and prints the number of responses and
 * the failures. It is a separate process because it runs in a lab's network.
 */
import { parseArgs } from "node:util";
import { isLong } from "../rounds.ts";

const { positionals: urls, values } = parseArgs({
  options: { host: { type: "string" } },
  allowPositionals: true,
});
const headers = values.host === undefined ? {} : { host: values.host };
const pauseMs = isLong ? 10 : 40;
const requestsMin = 100;
const answerWaitMs = 20_000;

let answered = 0;
const failures: string[] = [];
const over = new AbortController();
const ended = Bun.stdin.text().then(() => over.abort());

async function request(url: string): Promise<void> {
  const at = new Date().toISOString();
  try {
    const response = await fetch(url, {
      headers,
      keepalive: false,
      signal: AbortSignal.timeout(answerWaitMs),
    });
    const text = await response.text();
    if (response.ok && text !== "") answered += 1;
    else failures.push(`${at} ${url}: ${response.status} ${text}`);
  } catch (error) {
    failures.push(`${at} ${url}: ${String(error)}`);
  }
}

while (!over.signal.aborted || answered + failures.length < requestsMin) {
  for (const url of urls) await request(url);
  await Bun.sleep(pauseMs);
}
await ended;
console.log(JSON.stringify({ answered, failures }));
process.exit(0);
