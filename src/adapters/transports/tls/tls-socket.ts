/** The part of Bun's TLS socket that the transport uses. `stream-tls.ts` provides it over any byte stream. */
import type { X509Certificate } from "node:crypto";
import type { ByteSocket } from "./connection.ts";

export interface TlsSocket extends ByteSocket {
  getPeerX509Certificate(): X509Certificate | undefined;
}

export interface TlsSocketEvents {
  /** Called only after a complete handshake, in which the peer has proved that it has its certificate's key. */
  handshake(): void;
  data(bytes: Uint8Array): void;
  drain(): void;
  close(): void;
}

/** The options that `Bun.connect` and `node:tls` have in common. */
export interface TlsSettings {
  readonly key?: string;
  readonly cert?: string;
  readonly ca?: string[];
  readonly requestCert?: boolean;
  readonly rejectUnauthorized: boolean;
}
