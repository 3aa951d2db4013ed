/**
 * The HTTP client of `bench/sleep.ts`, which runs in the network namespace of the lab's switch. For each line
 * `HOST PORT once|retry` on stdin, the client prints the milliseconds until the first byte of a response on a
 * new connection. With `retry`, the client starts a new attempt every 2 ms, because TCP would resend a dropped
 * SYN only after a second.
 */
import { connect, type Socket } from "node:net";

const retryMs = 2;
const timeoutMs = 30_000;

async function timeToFirstByte(host: string, port: number, retries: boolean): Promise<number> {
  const { promise, resolve, reject } = Promise.withResolvers<number>();
  const sockets: Socket[] = [];
  const startedAt = performance.now();
  const attempt = (): void => {
    const socket = connect(port, host, () => socket.write("GET / HTTP/1.0\r\n\r\n"));
    socket.on("data", () => resolve(performance.now() - startedAt));
    socket.on("error", (error) => {
      if (!retries) reject(error);
    });
    sockets.push(socket);
  };
  const interval = retries ? setInterval(attempt, retryMs) : undefined;
  const timeout = setTimeout(() => reject(new Error(`${host}:${port} did not respond`)), timeoutMs);
  attempt();
  try {
    return await promise;
  } finally {
    clearInterval(interval);
    clearTimeout(timeout);
    for (const socket of sockets) socket.destroy();
  }
}

for await (const line of console) {
  const [host = "", port, mode] = line.split(" ");
  if (host !== "") console.log(await timeToFirstByte(host, Number(port), mode === "retry"));
}
