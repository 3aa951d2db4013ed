/** The API for network status, name lookups and packet traces. */
import type { NameView, NetworkView, TraceView, PacketPort } from "../model/network/network-views.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";

/** Who sends or gets it, as people write it: `web/1`, `shop/web/1`, `web`, or a node's name. */
export interface TraceRequest {
  readonly from: string;
  readonly to: string;
  /** Of names without one. */
  readonly namespace: string;
  readonly port?: PacketPort;
}

export interface NetworkApi {
  /** How this node stands in the network between machines, or every one that answers. */
  view(scope: "fleet" | "node"): Promise<NetworkView>;
  /** What a replica of a namespace hears that asks for a name. */
  resolve(query: string, from: string): Promise<Outcome<NameView, Problem>>;
  /** How far a packet gets, and what stops it. */
  trace(request: TraceRequest): Promise<Outcome<TraceView, Problem>>;
}
