/** Messages, inputs and effects of the routing core. See docs/internals/protocols/routing.md. */
import type { Census } from "../../model/fleet/census.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { IdRange } from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";

export type Contact = Pick<MemberRecord, "id" | "addresses">;

/** Read-only access to the state of the membership core. */
export interface Neighbourhood {
  self(): Contact;
  /** Returns this node and its neighbours, of any status, sorted by ID. */
  leafSet(): readonly MemberRecord[];
  /** Returns false while a node that has just started still searches for its fleet. */
  isSettled(): boolean;
  /** Returns the time to add to timeouts for far links and slow machines. */
  leewayMs(): number;
}

/** The census of a part of the ring. */
export interface Tally extends Omit<Census, "coverage"> {
  /** The protocol versions of the oldest and the newest release, and the version that the fleet uses. */
  readonly versions: { readonly oldest: number; readonly newest: number; readonly inUse: number };
  readonly outdated: readonly string[];
}

export type FleetCensus = Tally & Census & { readonly round: number };

export interface Query {
  readonly id: number;
  /** The share of the ring that the whole query spans, which is its weight in the rate limit. */
  readonly share: number;
  readonly limit: number;
  /** Only the driver reads `body`. Unlike a `call`, a `list` needs no response from the member itself. */
  readonly task:
    | { readonly kind: "list" | "call"; readonly body: Uint8Array }
    | { readonly kind: "census"; readonly last?: FleetCensus | undefined };
}

export interface QueryResult {
  readonly rows: readonly { readonly id: NodeId; readonly bytes: Uint8Array }[];
  /** The lowest ID whose row was dropped at a limit. */
  readonly cutAt?: NodeId | undefined;
  /** The share of the ring for which no node responded. */
  readonly missed: number;
  readonly responded: number;
  readonly silent: number;
  readonly unreachable: readonly string[];
  readonly tally?: Tally | undefined;
}

export interface Search {
  readonly key: string;
  /** The number of records wanted. */
  readonly count: number;
  /** `member` wants only the member with the ID `key`. `neighbours` ignores that member, the sender. */
  readonly goal: "nearest" | "member" | "neighbours";
}

export type Request =
  | { readonly kind: "ping" | "poll" | "get-census" }
  | ({ readonly kind: "find" } & Search)
  | { readonly kind: "query"; readonly query: Query; readonly range: IdRange; readonly budgetMs: number };

export interface Found {
  readonly kind: "found";
  /** The live nodes nearest to the key that the sender knows. */
  readonly contacts: readonly Contact[];
  /** Present only if the sender's leaf set answers the search. */
  readonly members?: readonly MemberRecord[] | undefined;
}

export type Response =
  | { readonly kind: "ack" | "working" }
  | { readonly kind: "census"; readonly census?: FleetCensus | undefined }
  | Found
  | { readonly kind: "result"; readonly result: QueryResult };

export interface Message {
  readonly from: Contact;
  readonly sequence: number;
  /** A retry and its response travel over a connection, in case datagrams do not get through. */
  readonly isRetry: boolean;
  readonly body: Request | Response;
}

/** The state that survives a restart. */
export interface Saved {
  readonly versionInUse: number;
  /** Routing entries from a time when this node reached a large fleet. Empty in a small fleet. */
  readonly landmarks: readonly Contact[];
}

export type RoutingInput =
  | { readonly kind: "start"; readonly saved: Saved | undefined }
  | { readonly kind: "timeout" | "leaf-set-changed" }
  | { readonly kind: "message"; readonly message: Message }
  | { readonly kind: "lookup"; readonly ticket: number; readonly search: Search }
  | ({ readonly kind: "query"; readonly ticket: number } & QueryOrder)
  | { readonly kind: "evaluated"; readonly ticket: number; readonly result: QueryResult };

export type QueryOrder = Pick<Query, "task" | "limit"> & {
  readonly range: IdRange;
  readonly timeoutMs: number;
};

export type RoutingEffect =
  | { readonly kind: "send"; readonly to: Contact; readonly message: Message }
  | { readonly kind: "introduce"; readonly members: readonly MemberRecord[] }
  | { readonly kind: "save"; readonly saved: Saved }
  /** `found` is undefined if the lookup failed. */
  | {
      readonly kind: "looked-up";
      readonly ticket: number;
      readonly found: Found | undefined;
      readonly hops: number;
    }
  /** `result` is undefined if the rate limit refused the query, which then ran nowhere. */
  | { readonly kind: "queried"; readonly ticket: number; readonly result: QueryResult | undefined }
  /** The driver runs a query's task for these members, and responds with `evaluated`. */
  | {
      readonly kind: "evaluate";
      readonly ticket: number;
      readonly body: Uint8Array;
      readonly members: readonly MemberRecord[];
    };
