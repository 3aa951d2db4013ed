/**
 * The HTTP server of a component. WASI 0.2 calls block, so each request in progress occupies a worker process.
 * A trap, an endless loop or a memory leak then affects only that request.
 */
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { report } from "../runner/failure.ts";
import { fail, forward } from "./forward.ts";
import { WorkerPool, type Service } from "./worker-pool.ts";

const defaultPort = 8080;
const pendingMax = 1_024;

/** Serves until `stopped` resolves, and then finishes the accepted requests. Returns the exit code. */
export async function serve(service: Service, stopped: Promise<number>): Promise<number> {
  const pool = new WorkerPool(service);
  // The ports open only after the component has been instantiated, so a TCP probe tests the component too.
  const first = await Promise.race([pool.acquire(), pool.failed, stopped]);
  if (typeof first === "number") return first;
  pool.release(first);
  const pending = new Set<Promise<void>>();
  let isDraining = false;
  const accept = (request: IncomingMessage, response: ServerResponse): void => {
    if (isDraining) response.setHeader("connection", "close");
    if (pending.size >= pendingMax) return fail(response, 503);
    const handled = handle(pool, request, response).finally(() => pending.delete(handled));
    pending.add(handled);
  };
  const { ports } = service.settings;
  // An idle connection stays open, because a proxy may send a request just as a timeout closes it.
  const servers = (ports.length === 0 ? [defaultPort] : ports).map((port) =>
    createServer({ keepAliveTimeout: 0 }, accept).listen(port),
  );
  await Promise.all(servers.map((server) => once(server, "listening")));
  const drain = async (): Promise<number> => {
    isDraining = true;
    for (const server of servers) server.close();
    while (pending.size > 0) await Promise.all(pending);
    return 0;
  };
  return Promise.race([pool.failed, stopped.then(drain)]);
}

async function handle(pool: WorkerPool, request: IncomingMessage, response: ServerResponse): Promise<void> {
  let isClosed = false;
  response.once("close", () => (isClosed = true));
  const worker = await pool.acquire();
  try {
    if (!isClosed) await forward(request, response, worker);
  } catch (error) {
    report(error);
    fail(response);
  } finally {
    pool.release(worker);
  }
}
