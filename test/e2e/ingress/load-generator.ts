/**
 * A load generator that requests site.js at each given address, over all protocols at once, until stdin
 * closes. It then prints a `Visits`. Nothing is retried, so every failure shows. It is a separate process
 * because it runs on a lab's switch.
 */
import { once } from "node:events";
import { connect as connectH2, type ClientHttp2Session } from "node:http2";
import { connect, type TLSSocket } from "node:tls";
import { createRng } from "../../../src/core/rng.ts";
import { isLong, runSeed } from "../../rounds.ts";
import type { ConnectionKind, Visits } from "./client-load.ts";

const [host = "", rootFile = "", streams = "", ...addresses] = process.argv.slice(2);
const ca = await Bun.file(rootFile).text();
const pauseMs = isLong ? 25 : 60;
const responseTimeoutMs = 15_000;
/**
 * The limit of requests in flight per protocol and address. A lab may have a tenth of a CPU, and would
 * otherwise never catch up.
 */
const inFlightMax = 16;
const rng = createRng(runSeed);

const done: Record<ConnectionKind, number> = { fresh: 0, kept: 0, h2: 0, socket: 0, events: 0 };
const goodbyes = { socket: 0, events: 0 };
const failures: Visits["failures"][number][] = [];
const versions = new Set<string>();
let longestMs = 0;
let turn = 0;
const over = new AbortController();
const ended = Bun.stdin.text().then(() => over.abort());

function secure(address: string, protocol: string): TLSSocket {
  return connect({ host: address, port: 443, servername: host, ca, ALPNProtocols: [protocol] });
}

function inTime<T>(work: Promise<T>): Promise<T> {
  const { promise: late, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(new Error("no answer")), responseTimeoutMs);
  return Promise.race([work, late]).finally(() => clearTimeout(timer));
}

/** One request in four is a POST. */
async function request(send: (method: string, body: string) => Promise<string>): Promise<void> {
  const [method, body] = rng.int(4) === 0 ? ["POST", `order ${++turn}`] : ["GET", ""];
  const began = performance.now();
  const answer = await inTime(send(method, body)).catch((error: unknown) => {
    throw new Error(`${method}: ${String(error)}`);
  });
  const said: { version: string; body: string } = JSON.parse(answer);
  if (said.body !== body) throw new Error(`${method}: another answer: ${answer}`);
  versions.add(said.version);
  longestMs = Math.max(longestMs, performance.now() - began);
}

/**
 * Sends a raw HTTP/1.1 request, because HTTP clients silently retry when a keep-alive connection is closed.
 */
function requestH1(socket: TLSSocket, method: string, body: string): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  let text = "";
  const closed = (): void => reject(new Error("closed"));
  const read = (data: Buffer): void => {
    text += data.toString();
    const [head = "", answer] = text.split("\r\n\r\n");
    if (answer === undefined || answer.length < Number(/content-length: (\d+)/i.exec(head)?.[1] ?? 0)) return;
    if (/connection: close/i.test(head)) socket.destroy();
    if (head.startsWith("HTTP/1.1 200")) resolve(answer);
    else reject(new Error(head.split("\r\n")[0]));
  };
  socket.on("data", read).on("close", closed).on("error", reject);
  socket.write(`${method} / HTTP/1.1\r\nHost: ${host}\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  return promise.finally(() => socket.off("data", read).off("close", closed).off("error", reject));
}

function h1(address: string, isKept: boolean): () => Promise<void> {
  const idle: TLSSocket[] = [];
  return () =>
    request(async (method, body) => {
      let socket = idle.shift();
      while (socket?.destroyed === true) socket = idle.shift();
      socket ??= secure(address, "http/1.1").on("error", () => {});
      const answer = await requestH1(socket, method, body);
      if (isKept) idle.push(socket);
      else socket.destroy();
      return answer;
    });
}

function h2(address: string): () => Promise<void> {
  let session: ClientHttp2Session | undefined;
  const ask = async (method: string, body: string): Promise<string> => {
    if (session === undefined || session.closed || session.destroyed)
      session = connectH2(`https://${host}`, { createConnection: () => secure(address, "h2") }).on(
        "error",
        () => {},
      );
    const stream = session.request({ ":method": method, ":path": "/" }, { endStream: body === "" });
    if (body !== "") stream.end(body);
    let [status, text] = [0, ""];
    stream.on("response", (headers) => (status = headers[":status"] ?? 0));
    stream.on("data", (data: Buffer) => (text += data.toString()));
    await once(stream, "close");
    if (status !== 200) throw new Error(`status ${status}, code ${stream.rstCode}`);
    return text;
  };
  // A refused stream was not processed, and browsers retry it (RFC 9113, 8.7).
  return () =>
    request((method, body) =>
      ask(method, body).catch((error: unknown) => {
        if (!/REFUSED_STREAM|GOAWAY/.test(String(error))) throw error;
        session = undefined;
        return ask(method, body);
      }),
    );
}

const toHost = { headers: { host }, tls: { ca, serverName: host } };

/** Keeps a WebSocket open until the replica closes it. */
async function webSocket(address: string): Promise<void> {
  const socket = new WebSocket(`wss://${address}/socket`, toHost);
  const { promise, resolve } = Promise.withResolvers<CloseEvent | undefined>();
  const timer = setInterval(() => {
    if (over.signal.aborted) resolve(undefined);
    else if (socket.readyState === WebSocket.OPEN) socket.send("ping");
  }, 200);
  socket.addEventListener("message", () => (done.socket += 1));
  socket.addEventListener("close", resolve);
  const closed = await promise.finally(() => clearInterval(timer));
  if (closed === undefined) return;
  if (closed.code !== 4000) throw new Error(`closed with ${closed.code} ${closed.reason}`);
  goodbyes.socket += 1;
}

async function eventStream(address: string): Promise<void> {
  let last = "";
  try {
    const response = await fetch(`https://${address}/events`, {
      ...toHost,
      keepalive: false,
      signal: over.signal,
    });
    if (!response.ok) throw new Error(`status ${response.status}`);
    for await (const piece of response.body ?? []) {
      last = Buffer.from(piece).toString();
      done.events += 1;
    }
  } catch (error) {
    if (over.signal.aborted) return;
    throw error;
  }
  if (!last.endsWith("goodbye\n\n")) throw new Error("ended without a goodbye");
  goodbyes.events += 1;
}

/** Requests do not wait for each other, so that a hanging request does not hide later failures. */
async function repeat(way: ConnectionKind, address: string, visit: () => Promise<void>): Promise<void> {
  const isStream = way === "socket" || way === "events";
  const attempt = async (beganMs: number): Promise<void> => {
    try {
      await visit();
      if (!isStream) done[way] += 1;
    } catch (error) {
      failures.push({ way, address, beganMs, tookMs: Date.now() - beganMs, what: String(error) });
    }
  };
  const underWay = new Set<Promise<unknown>>();
  while (!over.signal.aborted) {
    const begun: Promise<unknown> = attempt(Date.now()).then(() => underWay.delete(begun));
    underWay.add(begun);
    if (underWay.size >= (isStream ? 1 : inFlightMax)) await Promise.race(underWay);
    await Bun.sleep(way === "fresh" ? 4 * pauseMs : pauseMs);
  }
  await Promise.all(underWay);
}

const streamers = streams === "true" ? [1, 2] : [];
const visiting = addresses.flatMap((address) => [
  repeat("fresh", address, h1(address, false)),
  repeat("kept", address, h1(address, true)),
  repeat("h2", address, h2(address)),
  ...streamers.map(() => repeat("socket", address, () => webSocket(address))),
  ...streamers.map(() => repeat("events", address, () => eventStream(address))),
]);
while (!over.signal.aborted && failures.length === 0 && done.fresh < 10 * addresses.length)
  await Bun.sleep(pauseMs);
console.log("visiting");
await Promise.all([ended, ...visiting]);
const visits: Visits = { done, goodbyes, failures, versions: [...versions], longestMs };
await Bun.write(Bun.stdout, JSON.stringify(visits));
process.exit(0);
