/**
 * A local Unix socket that forwards connections over TLS to one address of a host, like ssh's socket
 * forwarding. Requests, streams and WebSockets all use the tunnel, so the certificate is verified in one
 * place, and no data is sent before verification succeeds.
 */
import { once } from "node:events";
import { createServer, isIP, type Server, type Socket } from "node:net";
import { connect, type SecureContext } from "node:tls";
import type { HttpsHost } from "./https-host.ts";

/**
 * Timeout for the TLS handshake. The value must exceed the liveness probe's timeout in hung-agent.ts. Only a
 * timeout of the probe counts as a hang, so a tunnel that closed the connection first would hide the hang.
 */
const handshakeMs = 10_000;
/** TCP keepalive lets the kernel detect a node that lost power during an idle session. */
const keepAliveMs = 5_000;

export interface FarEnd {
  readonly host: HttpsHost;
  readonly address: string;
  readonly trust: SecureContext;
}

export class Tunnel {
  readonly socketPath: string;
  readonly listening: Promise<unknown>;
  /** The error of the last connection attempt, or undefined if it succeeded. */
  failure: Error | undefined;
  readonly #far: FarEnd;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  constructor(socketPath: string, far: FarEnd) {
    this.socketPath = socketPath;
    this.#far = far;
    this.#server = createServer((near) => this.#join(near));
    this.listening = once(this.#server.listen(socketPath), "listening");
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #join(near: Socket): void {
    const { host, address, trust } = this.#far;
    const far = connect({
      host: address,
      port: host.port,
      // The certificate is verified against `servername`. SNI does not allow an IP address (RFC 6066, section
      // 3), so for an IP address the certificate is verified against `host`.
      ...(isIP(host.name) === 0 ? { servername: host.name.replace(/\.$/, "") } : {}),
      secureContext: trust,
      // The explicit value overrides $NODE_TLS_REJECT_UNAUTHORIZED.
      rejectUnauthorized: true,
      ALPNProtocols: ["http/1.1"],
    });
    let isJoined = false;
    const timer = setTimeout(() => far.destroy(new Error("the connection timed out")), handshakeMs);
    far.once("secureConnect", () => {
      clearTimeout(timer);
      isJoined = true;
      this.failure = undefined;
      far.setNoDelay(true).setKeepAlive(true, keepAliveMs);
      near.pipe(far).pipe(near);
    });
    far.on("error", (error: Error) => {
      if (!isJoined) this.failure = error;
    });
    near.on("error", () => near.destroy());
    // Flush the server's last bytes before closing. They may be an error response to an upload that the
    // server did not read.
    far.on("close", () => (isJoined ? near.destroySoon() : near.destroy()));
    near.on("close", () => far.destroy());
    for (const socket of [near, far]) {
      this.#sockets.add(socket);
      socket.on("close", () => {
        clearTimeout(timer);
        this.#sockets.delete(socket);
      });
    }
  }
}
