/**
 * A client that starts a request to a URL every 20 ms, each over a new connection. It prints a line after the
 * first response. Once stdin is closed and a later request has succeeded, it prints the longest time between two
 * responses in milliseconds. It is a separate process because it runs in a lab's network.
 */
import { argv } from "node:process";

const [url = ""] = argv.slice(2);
let respondedAt: number | undefined;
let longestMs = 0;
let isClosed = false;

async function request(isLast: boolean): Promise<void> {
  const response = await fetch(url, { keepalive: false, signal: AbortSignal.timeout(900) });
  if (!response.ok || (await response.text()) === "") return;
  if (respondedAt === undefined) console.log("started");
  else longestMs = Math.max(longestMs, performance.now() - respondedAt);
  respondedAt = performance.now();
  if (!isLast) return;
  console.log(longestMs);
  process.exit(0);
}

setInterval(() => void request(isClosed).catch(() => undefined), 20);
await Bun.stdin.text();
isClosed = true;
