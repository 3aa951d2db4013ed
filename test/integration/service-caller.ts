/**
 * A test client for replicas. It reads one command per line and prints one line of JSON for each:
 * - `tcp|udp HOST PORT TIMES` sends TIMES requests, each from a new port.
 * - `open HOST PORT [LOCAL_PORT]` opens a TCP connection and keeps it. `again` sends another request on it,
 *   and `drop` closes it.
 * - `wait` sends nothing, and waits until that connection ends.
 * - `much` requests a large response on that connection, which is not read until `read`.
 * - `udp-from LOCAL_PORT HOST PORT` sends a datagram from that port.
 * - `later HOST PORT` half-closes a TCP connection and waits for the response.
 *
 * A result is the replica's response, an error code or `silence`. Prefix a command with `briefly` if it may
 * get no response. Other commands wait as long as a busy machine needs.
 */
import { createSocket } from "node:dgram";
import { connect, type Socket } from "node:net";
import { createInterface } from "node:readline";

const briefMs = 1_500;
/** Only a hang takes this long. */
const hangMs = 120_000;
/** The kernel completes a handshake whatever the replica's process does. After this time it has lost the second SYN too. */
const handshakeMs = 2_500;
let timeoutMs = hangMs;
let kept: Socket | undefined;

function responseOf(listen: (answer: (text: string) => void) => void): Promise<string> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve("silence"), timeoutMs);
    listen((text) => {
      clearTimeout(timer);
      resolve(text);
    });
  });
}

const codeOf = (error: Error): string => ("code" in error ? String(error.code) : error.message);

/** Errors that arrived between two requests. */
const endings = new WeakMap<Socket, string>();

function over(socket: Socket): Promise<string> {
  return responseOf((answer) => {
    const ending = endings.get(socket);
    if (ending !== undefined) return answer(ending);
    socket.removeAllListeners();
    socket.on("data", (data) => answer(data.toString()));
    socket.on("error", (error) => {
      endings.set(socket, codeOf(error));
      answer(codeOf(error));
    });
    socket.on("close", () => answer("closed"));
    socket.write("?");
  });
}

function untilClosed(socket: Socket): Promise<string> {
  return responseOf((answer) => socket.on("close", () => answer("closed")));
}

function later(host: string, port: number): Promise<string> {
  return responseOf((answer) => {
    const socket = connect({ host, port, allowHalfOpen: true });
    socket.on("data", (data) => answer(data.toString()));
    socket.on("error", (error) => answer(codeOf(error)));
    socket.end("later");
  });
}

function readAll(socket: Socket): Promise<string> {
  return responseOf((answer) => {
    let bytes = 0;
    socket.removeAllListeners();
    socket.on("data", (data) => (bytes += data.length));
    socket.on("error", (error) => answer(codeOf(error)));
    socket.on("end", () => answer(`${bytes} bytes`));
    socket.resume();
  });
}

async function byTcp(host: string, port: number): Promise<string> {
  const socket = connect({ host, port });
  const giveUp = (): void => void (socket.connecting && socket.destroy(new Error("silence")));
  // `setImmediate` lets a handshake that completed while this process was stalled be seen first.
  const timer = setTimeout(() => setImmediate(giveUp), handshakeMs);
  const answer = await over(socket);
  clearTimeout(timer);
  socket.removeAllListeners();
  socket.on("error", () => {});
  socket.resetAndDestroy();
  return answer;
}

async function byUdp(host: string, port: number, localPort = 0): Promise<string> {
  const socket = createSocket(host.includes(":") ? "udp6" : "udp4");
  const answer = await responseOf((answer) => {
    socket.on("message", (data) => answer(data.toString()));
    socket.on("error", (error) => answer(codeOf(error)));
    // Only a connected UDP socket receives ECONNREFUSED.
    socket.bind(localPort, () => socket.connect(port, host, () => socket.send("?")));
  });
  socket.close();
  return answer;
}

async function runCommand(line: string): Promise<Readonly<Record<string, number>>> {
  timeoutMs = line.startsWith("briefly ") ? briefMs : hangMs;
  const [verb = "", ...rest] = line.replace(/^briefly /, "").split(" ");
  const answers: Record<string, number> = {};
  const count = (answer: string): void => void (answers[answer] = (answers[answer] ?? 0) + 1);
  if (verb === "open") {
    kept = connect({ host: rest[0] ?? "", port: Number(rest[1]), localPort: Number(rest[2] ?? 0) });
    count(await over(kept));
  } else if (verb === "again") count(kept === undefined ? "closed" : await over(kept));
  else if (verb === "wait") count(kept === undefined || kept.destroyed ? "closed" : await untilClosed(kept));
  else if (verb === "drop") kept?.destroy();
  else if (verb === "much") kept?.pause().write("much");
  else if (verb === "read") count(kept === undefined ? "closed" : await readAll(kept));
  else if (verb === "later") count(await later(rest[0] ?? "", Number(rest[1])));
  else if (verb === "udp-from") count(await byUdp(rest[1] ?? "", Number(rest[2]), Number(rest[0])));
  else
    for (let time = 0; time < Number(rest[2]); time += 1)
      count(await (verb === "tcp" ? byTcp : byUdp)(rest[0] ?? "", Number(rest[1])));
  return answers;
}

for await (const line of createInterface({ input: process.stdin }))
  process.stdout.write(`${JSON.stringify(await runCommand(line))}\n`);
