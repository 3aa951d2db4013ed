/**
 * The port for the DNS server that all of this node's replicas query.
 *
 * Each query carries the address of the replica that sent it. Queries for names outside the fleet are
 * forwarded to the host's resolvers. Queries that arrive while the agent is restarting are queued until the
 * agent is back, for as long as the client waits.
 */

export interface NameQuestion {
  /** The raw, unvalidated query packet. */
  readonly packet: Uint8Array;
  readonly from: string;
  /** True if the query arrived over TCP, where the response size is not limited. */
  readonly isStream: boolean;
}

export type NameReply =
  | { readonly kind: "answer"; readonly packet: Uint8Array }
  /** Forward the query to these resolver addresses. Undefined means the host's resolvers. */
  | {
      readonly kind: "outside";
      readonly resolvers?: readonly string[];
      /** The query to forward instead, and the conversion of its response. */
      readonly rewrite?: {
        readonly query: Uint8Array;
        readonly response: (packet: Uint8Array) => Uint8Array;
      };
    }
  | { readonly kind: "silence" };

export interface NameServer {
  /** Starts serving queries. `reply` must never reject. */
  start(reply: (question: NameQuestion) => Promise<NameReply>): Promise<void>;
  /** Stops serving. Later queries are queued until the agent starts again. */
  close(): Promise<void>;
}
