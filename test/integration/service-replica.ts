/**
 * A test server for TCP and UDP. It responds to every request with its name and the client's address, and
 * keeps connections open. The request `later` gets its response some time after the client half-closes. The
 * request `much` gets more data than the kernel buffers. Run as `bun service-replica.ts PORT NAME`.
 */
import { createSocket } from "node:dgram";
import { createServer } from "node:net";

const [portText = "", name = ""] = process.argv.slice(2);
const port = Number(portText);
const plain = (address: string | undefined): string => (address ?? "").replace(/^::ffff:/, "");

const laterMs = 3_000;
const muchBytes = 50_000_000;

const server = createServer({ allowHalfOpen: true }, (socket) => {
  const answer = `${name} ${plain(socket.remoteAddress)}`;
  let isForLater = false;
  socket.on("error", () => {});
  socket.on("data", (data) => {
    isForLater = data.toString() === "later";
    if (data.toString() === "much") socket.end(Buffer.alloc(muchBytes));
    else if (!isForLater) socket.write(answer);
  });
  socket.on("end", () => {
    if (isForLater) setTimeout(() => socket.end(answer), laterMs);
    else socket.end();
  });
});
await new Promise<void>((resolve) => server.listen(port, "::", resolve));
for (const type of ["udp4", "udp6"] as const) {
  const socket = createSocket({ type, ipv6Only: true });
  // The client may be gone already.
  socket.on("error", () => {});
  socket.on("message", (_, from) => socket.send(`${name} ${plain(from.address)}`, from.port, from.address));
  await new Promise<void>((resolve) => socket.bind(port, type === "udp4" ? "0.0.0.0" : "::", resolve));
}
process.stdout.write("ready\n");
