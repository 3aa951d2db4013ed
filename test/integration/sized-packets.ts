/**
 * An echo server and its client, for tests of packet sizes. Run as `bun sized-packets.ts serve` to echo TCP and
 * UDP on port 80. Run as `bun sized-packets.ts SIZES HOST:PORT...` to send each target one datagram of each of the
 * comma-separated sizes, and then a megabyte over TCP. No datagram is repeated. The client fails at the first loss.
 */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { buffer } from "node:stream/consumers";

/** Only a lost packet takes this long. */
const lostMs = 20_000;
const megabyte = Buffer.alloc(1_000_000, "muster");

async function serve(): Promise<void> {
  const server = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket));
  await once(server.listen(80, "::"), "listening");
  for (const type of ["udp4", "udp6"] as const) {
    const socket = createSocket({ type, ipv6Only: true });
    socket.on("message", (data, from) => socket.send(data, from.port, from.address));
    await once(socket.bind(80), "listening");
  }
  process.stdout.write("ready\n");
}

async function call(host: string, port: number, sizes: readonly number[]): Promise<void> {
  const socket = createSocket(host.includes(":") ? "udp6" : "udp4");
  for (const size of sizes) {
    socket.send(megabyte.subarray(0, size), port, host);
    const [echo] = await once(socket, "message", { signal: AbortSignal.timeout(lostMs) }).catch(() => []);
    if (!Bun.deepEquals(echo, megabyte.subarray(0, size)))
      throw new Error(`${host} lost ${size} bytes of UDP`);
  }
  socket.close();
  const echo = await buffer(connect({ host, port, allowHalfOpen: true }).end(megabyte));
  if (!echo.equals(megabyte)) throw new Error(`${host} echoed ${echo.length} bytes of TCP`);
}

const [first = "", ...targets] = process.argv.slice(2);
if (first === "serve") await serve();
for (const target of targets) {
  const at = target.lastIndexOf(":");
  await call(target.slice(0, at), Number(target.slice(at + 1)), first.split(",").filter(Boolean).map(Number));
}
