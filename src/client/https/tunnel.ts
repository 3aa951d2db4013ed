/**
 * A socket on this machine whose connections go on by TLS to one address of a name, as those of ssh's forwarding go on by ssh.
 * So requests, streams and WebSockets have one check of the certificate, and no byte of theirs leaves before it.
 */
import { once } from "node:events";
import { createServer, isIP, type Server, type Socket } from "node:net";
import { connect, type SecureContext } from "node:tls";
import type { HttpsHost } from "./https-host.ts";

/** Longer than the patience of hung-agent.ts, which takes a closed connection for an answer. */
const handshakeMs = 10_000;
/** The kernel finds a machine that has lost its power under a silent session. */
const keepAliveMs = 5_000;

export interface FarEnd {
  readonly host: HttpsHost;
  readonly address: string;
  readonly trust: SecureContext;
}

export class Tunnel {
  readonly socketPath: string;
  readonly listening: Promise<unknown>;
  /** Why the last connection was not made; undefined when it was. */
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
      // The certificate is held to this name, or without one to the address, which is no name for SNI (RFC 6066, section 3).
      ...(isIP(host.name) === 0 ? { servername: host.name.replace(/\.$/, "") } : {}),
      secureContext: trust,
      // Whatever $NODE_TLS_REJECT_UNAUTHORIZED says.
      rejectUnauthorized: true,
      ALPNProtocols: ["http/1.1"],
    });
    let isJoined = false;
    const timer = setTimeout(() => far.destroy(new Error("no answer in time")), handshakeMs);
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
    // The far side's last words are still passed on, such as a refusal of an upload that it has not read.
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
