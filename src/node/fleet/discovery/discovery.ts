/**
 * The interface through which modules find the fleet's members. With a full view, every method reads the
 * member list. With a partial view, a node knows only its neighbours on the ring and the members that it
 * subscribes to, and queries other nodes for the rest.
 */
import type * as v from "valibot";
import type { Census } from "../../../model/fleet/census.ts";
import type { MemberFilter } from "../../../model/fleet/member-filter.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Frozen, Method } from "../../peers/peers.ts";

/** The result of a lookup. A lookup that `failed` proves nothing. */
export type Located =
  { readonly kind: "found"; readonly member: MemberRecord } | { readonly kind: "absent" | "failed" };

/** Maximum number of rows in a result, with a partial view. */
export const rowsMax = 1_000;

export interface Selection extends MemberFilter {
  /** The result keeps this many rows, those with the lowest IDs. */
  readonly limit?: number | undefined;
}

export interface Rows<Row> {
  /** In the order of the members' IDs. */
  readonly rows: readonly Row[];
  readonly isTruncated: boolean;
  /** The share of the range that responded, from 0 to 1. Always 1 with a full view. */
  readonly coverage: number;
}

export interface Responses<Response> extends Rows<{
  readonly member: MemberRecord;
  readonly response: Response;
}> {
  /** The number of members that responded, including those whose response is no row. */
  readonly responded: number;
  /** The number of members that are dead or did not respond. */
  readonly silent: number;
  /** The sorted names of the silent members. A partial view names at most `censusNamesMax`. */
  readonly unreachable: readonly string[];
}

export interface Discovery {
  readonly isPartial: boolean;
  /** True while this node reaches so little of a large fleet that it must not recover deployments. */
  readonly isIsolated: boolean;
  /** Returns whether an operator has confirmed that the machine is off. `OffNodes` sets this function. */
  isOff: (id: NodeId) => boolean;

  /** Returns a member without any network call. With a partial view, undefined proves nothing. */
  known(id: NodeId): MemberRecord | undefined;
  /**
   * Returns the members in this node's view, of any status, including this node. With a partial view, they
   * are a random sample of the fleet plus the subscriptions.
   */
  sample(): readonly MemberRecord[];
  locate(id: NodeId): Promise<Located>;
  /**
   * Returns the members nearest to a key, nearest first, including dead ones. A partial view returns only
   * the ten nearest, and the five nearest live ones. Resolves to undefined if the lookup fails.
   */
  nearest(key: string, count: number): Promise<readonly MemberRecord[] | undefined>;

  /** Keeps these members in the view, and replaces the earlier subscriptions of `owner`. */
  subscribe(owner: string, ids: Iterable<NodeId>): void;

  /** Returns the records of the selected members. Rejects with ProblemError if the fleet is too busy. */
  list(selection?: Selection): Promise<Rows<MemberRecord>>;
  /** Allows `query` for a method. A response for which `isRow` is false is only counted. */
  serve<Q extends v.GenericSchema, R extends v.GenericSchema>(
    method: Method<Q, R>,
    isRow?: (response: v.InferOutput<R>) => boolean,
  ): void;
  /**
   * Calls a method on each selected member. The method's handler must be idempotent, and cannot rely on the
   * caller's ID. Rejects as `list` does.
   */
  query<Q extends v.GenericSchema, R extends v.GenericSchema>(
    method: Method<Q, R>,
    request: Frozen<v.InferInput<Q>>,
    selection?: Selection & { readonly timeoutMs?: number },
  ): Promise<Responses<v.InferOutput<R>>>;

  /** Returns a rough number of members, which needs no census. */
  estimatedSize(): number;
  /** Returns the newest census. With a partial view, the census may be two minutes old. */
  census(): Census;
  /** Returns names of members that do not support a protocol version. Empty only if all members do. */
  behind(version: number): readonly string[];
}
