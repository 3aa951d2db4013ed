/** TLS 1.3 inside a byte stream that is not a TCP socket. */
import type { Duplex } from "node:stream";
import { connect, createServer, type TLSSocket } from "node:tls";
import { certificateName } from "./peer-check.ts";
import type { TlsSettings, TlsSocket, TlsSocketEvents } from "./tls-socket.ts";

/** Starts the handshake. No event follows before the function returns. */
export function startTls(
  stream: Duplex,
  role: "client" | "server",
  settings: TlsSettings,
  events: TlsSocketEvents,
): TlsSocket {
  const options = { ...settings, minVersion: "TLSv1.3" } as const;
  let secure: TLSSocket | undefined;
  const terminate = (): void => {
    secure?.destroy();
    stream.destroy();
  };
  const established = (socket: TLSSocket): void => {
    secure = socket;
    socket.on("error", terminate).on("end", terminate).on("close", terminate);
    events.handshake();
    socket.on("data", (bytes: Buffer) => events.data(bytes)).on("drain", () => events.drain());
  };
  stream.on("error", terminate).once("close", () => {
    terminate();
    events.close();
  });
  if (role === "server")
    createServer(options, established).on("tlsClientError", terminate).emit("connection", stream);
  else {
    const socket = connect({ ...options, socket: stream, servername: certificateName });
    secure = socket.on("error", terminate).once("secureConnect", () => established(socket));
  }
  return {
    getPeerX509Certificate: () => secure?.getPeerX509Certificate(),
    write: (bytes) => {
      if (secure?.writable !== true) return -1;
      if (secure.writableNeedDrain) return 0;
      secure.write(bytes);
      return bytes.byteLength;
    },
    end: () => void secure?.end(),
    terminate,
  };
}
