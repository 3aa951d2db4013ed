/** DNS over TCP, with pipelined queries and out-of-order responses (RFC 7766). */
import type { Socket, TCPSocketListener } from "bun";
import { framed, unframed } from "./dns-header.ts";

interface Connection {
  received: Uint8Array;
  /** Response bytes that could not be written yet. */
  unsent: Uint8Array;
}

const connectionsMax = 256;
const idleSeconds = 10;
/** A client that does not read its responses is disconnected at this limit. */
const unsentBytesMax = 1024 * 1024;

/**
 * Listens for TCP queries, binding synchronously. `reply` must not reject. If `reply` resolves with
 * undefined, the connection is closed.
 */
export function listenTcp(
  address: { readonly hostname: string; readonly port: number },
  reply: (packet: Uint8Array, from: string) => Promise<Uint8Array | undefined>,
): TCPSocketListener<Connection> {
  let connections = 0;
  return Bun.listen<Connection>({
    ...address,
    socket: {
      open: (socket) => {
        connections += 1;
        socket.data = { received: new Uint8Array(), unsent: new Uint8Array() };
        socket.timeout(idleSeconds);
        if (connections > connectionsMax) socket.terminate();
      },
      data: (socket, bytes) => {
        const { packets, rest } = unframed(Buffer.concat([socket.data.received, bytes]));
        socket.data.received = rest;
        for (const packet of packets)
          void reply(packet, socket.remoteAddress).then((answer) => {
            if (answer === undefined) socket.end();
            else send(socket, framed(answer));
          });
      },
      drain: (socket) => send(socket, new Uint8Array()),
      timeout: (socket) => {
        socket.end();
      },
      close: () => {
        connections -= 1;
      },
      error: () => undefined,
    },
  });
}

function send(socket: Socket<Connection>, frame: Uint8Array): void {
  const bytes = Buffer.concat([socket.data.unsent, frame]);
  const sent = socket.write(bytes);
  // A negative result means that the client has disconnected.
  socket.data.unsent = sent < 0 ? new Uint8Array() : bytes.subarray(sent);
  if (socket.data.unsent.length > unsentBytesMax) socket.terminate();
}
