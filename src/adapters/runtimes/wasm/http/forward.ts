/** Forwards one HTTP request to a worker, and streams the response back. */
import { request as send, type IncomingMessage, type ServerResponse } from "node:http";
import { report } from "../runner/failure.ts";
import { packedHeader, unpackHeaders } from "./packed-headers.ts";
import type { Worker } from "./worker-pool.ts";

/** How long a handler may keep running after its response has ended or its client has disconnected. */
const graceMs = 5_000;
const packedBytesMax = 128 * 1024;

/** Resolves when the response has ended, and the worker is idle or dead. */
export async function forward(
  request: IncomingMessage,
  response: ServerResponse,
  worker: Worker,
): Promise<void> {
  worker.requests += 1;
  const idle = worker.nextIdle();
  const closed = new Promise((resolve) => response.once("close", resolve));
  const { expect: _expect, upgrade: _upgrade, ...headers } = request.headers;
  const upstream = send({
    socketPath: worker.socket,
    method: request.method,
    path: request.url,
    // With `close`, the worker would reset the connection if the component responds before it reads the body.
    headers: { ...headers, connection: "keep-alive" },
    agent: false,
    maxHeaderSize: packedBytesMax,
  });
  upstream.on("error", () => {
    if (!response.headersSent) fail(response);
  });
  upstream.on("response", (reply) => {
    try {
      relay(reply, response);
    } catch (error) {
      report(error);
      response.destroy();
    }
  });
  request.pipe(upstream);
  await closed;
  const timer = setTimeout(() => {
    report(`stopped a handler that was still running ${graceMs / 1_000} s after its request ended`);
    worker.kill();
  }, graceMs);
  await idle;
  clearTimeout(timer);
  request.unpipe(upstream).resume();
  upstream.destroy();
}

function relay(reply: IncomingMessage, response: ServerResponse): void {
  reply.on("error", () => response.destroy());
  if (response.destroyed) return void reply.resume();
  const status = reply.statusCode ?? 500;
  for (const [name, value] of unpackHeaders(String(reply.headers[packedHeader])))
    if (name.toLowerCase() !== "transfer-encoding") response.appendHeader(name, value);
  const hasBody = response.req.method !== "HEAD" && status !== 204 && status !== 304;
  let missingBytes = hasBody ? Number(response.getHeader("content-length") ?? 0) : 0;
  response.writeHead(status).flushHeaders();
  reply.on("data", (chunk: Buffer) => (missingBytes -= chunk.length));
  reply.on("end", () => (missingBytes > 0 ? response.destroy() : response.end()));
  reply.pipe(response, { end: false });
  // Discard the rest if the client disconnects, so that the handler can finish.
  response.once("close", () => reply.unpipe(response).resume());
}

export function fail(response: ServerResponse, status = 500): void {
  if (response.headersSent) response.destroy();
  else response.writeHead(status, { "content-length": 0 }).end();
}
