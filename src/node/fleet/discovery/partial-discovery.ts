/** `Discovery` for a fleet with partial views, built on the lookups and queries of the routing core. */
import type * as v from "valibot";
import type { QueryOrder, QueryResult, Search } from "../../../core/routing/protocol.ts";
import { queriesPerSecondMax } from "../../../core/routing/queries.ts";
import { emptyResult, mergeResults, resultBytesMax } from "../../../core/routing/results.ts";
import { fleetSizeOf } from "../../../core/routing/table.ts";
import { censusOf, type Census } from "../../../model/fleet/census.ts";
import { queryLimitAdvice } from "../../../model/fleet/listing.ts";
import { matchesFilter } from "../../../model/fleet/member-filter.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { idAt, positionOf, ringSize, wholeRing, type IdRange } from "../../../model/fleet/ring.ts";
import { idPattern, type NodeId } from "../../../model/ids.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { checkedAs, decodeAs, encode } from "../../../wire/encoding/codec.ts";
import { queryRowSchema, queryTaskSchema } from "../../../wire/membership/routing.ts";
import type { AddressCache } from "../../peers/address-cache.ts";
import type { Frozen, Method, Peers } from "../../peers/peers.ts";
import { queryMembers, queryTimeoutMs } from "../../peers/query-members.ts";
import { rowsMax, type Discovery, type Located, type Rows, type Selection } from "./discovery.ts";
import { Routing, type RoutingOptions, type RoutingPorts } from "./routing.ts";

export interface PartialDiscoveryPorts extends RoutingPorts {
  readonly peers: Peers;
  readonly addresses: AddressCache;
}

type Served = Method<v.GenericSchema, v.GenericSchema> & { readonly isRow: (response: unknown) => boolean };

export class PartialDiscovery implements Discovery {
  readonly isPartial = true;
  isOff: Discovery["isOff"] = () => false;
  readonly routing: Routing;
  readonly #ports: PartialDiscoveryPorts;
  readonly #served = new Map<string, Served>();
  readonly #locating = new Map<NodeId, Promise<readonly MemberRecord[] | undefined>>();

  constructor(ports: PartialDiscoveryPorts, options: RoutingOptions) {
    this.#ports = ports;
    this.routing = new Routing(ports, options, async (task, members) => this.#evaluate(task, members));
  }

  get isIsolated(): boolean {
    return this.routing.machine.isolation.isIsolated;
  }

  known(id: NodeId): MemberRecord | undefined {
    return this.#ports.membership.remembered(id);
  }

  sample(): readonly MemberRecord[] {
    return this.#ports.membership.allKnownMembers();
  }

  async locate(id: NodeId): Promise<Located> {
    if (!idPattern.test(id) || this.#ports.keyring.isForgotten(id)) return { kind: "absent" };
    if (!this.#locating.has(id))
      this.#locating.set(
        id,
        this.#lookUp({ key: id, count: 1, goal: "member" }).finally(() => this.#locating.delete(id)),
      );
    const members = await this.#locating.get(id);
    if (members?.[0] !== undefined) return { kind: "found", member: members[0] };
    return { kind: members === undefined || this.isIsolated ? "failed" : "absent" };
  }

  async nearest(key: string, count: number): Promise<readonly MemberRecord[] | undefined> {
    return this.#lookUp({ key: idAt(positionOf(key)), count: Math.min(count, rowsMax), goal: "nearest" });
  }

  subscribe(owner: string, ids: Iterable<NodeId>): void {
    this.#ports.membership.subscribed.set(owner, new Set(ids));
  }

  /** Scans the range in growing windows until the page is full, so that a page does not involve all nodes. */
  async list({ range = wholeRing, limit = rowsMax, ...filter }: Selection = {}): Promise<Rows<MemberRecord>> {
    const order = { task: taskOf({ filter }), limit: Math.min(limit, rowsMax), timeoutMs: 0 };
    const end = positionOf(range.last) + 1n;
    let width = (ringSize / BigInt(this.estimatedSize())) * BigInt(2 * order.limit + 4);
    let [result, next] = [emptyResult, positionOf(range.first)];
    for (; next < end && result.cutAt === undefined; width *= 4n) {
      const first = idAt(next);
      next = next + width < end ? next + width : end;
      const window = await this.#query({ ...order, range: { first, last: idAt(next - 1n) } });
      result = mergeResults(result, window, order.limit);
    }
    const page = this.#rowsOf(result, { ...range, last: idAt(next - 1n) });
    return { ...page, rows: page.rows.map(({ member }) => member) };
  }

  readonly serve: Discovery["serve"] = (method, isRow = () => true) => {
    this.#served.set(method.name, { ...method, isRow });
  };

  readonly query: Discovery["query"] = async (method, request, selection = {}) => {
    const { range = wholeRing, limit = rowsMax, timeoutMs = queryTimeoutMs, ...filter } = selection;
    const task = taskOf({ filter, call: { method: this.#method(method.name).name, request, timeoutMs } });
    const result = await this.#query({ task, range, limit: Math.min(limit, rowsMax), timeoutMs });
    const { responded, silent, unreachable } = result;
    const page = this.#rowsOf(result, range);
    const rows = page.rows.map(({ member, response }) => ({
      member,
      response: checkedAs(method.response, response),
    }));
    return { ...page, rows, responded, silent, unreachable };
  };

  /** Counts the leaf set instead if that is the whole fleet, or if no census has arrived yet. */
  census(): Census {
    const { table, census } = this.routing.machine;
    const { leafSet, span } = table.ring();
    const isWhole =
      table.isJoined && span[0] === wholeRing && table.gaps(wholeRing).length === 0 && !this.isIsolated;
    const own = { ...censusOf(leafSet), coverage: Number(isWhole) };
    const { counts, dead, coverage } = isWhole ? own : (census.last ?? own);
    return { counts, dead, coverage };
  }

  estimatedSize(): number {
    return Math.ceil(fleetSizeOf(this.routing.machine.table.ring()));
  }

  behind(version: number): readonly string[] {
    return this.routing.machine.census.behind(version);
  }

  async #lookUp(search: Search): Promise<readonly MemberRecord[] | undefined> {
    const { found } = await this.routing.request({ kind: "lookup", search });
    return found?.members?.filter((member) => this.#admit(member));
  }

  /** Caches a member's addresses. Returns false for a forgotten node, which another node may still list. */
  #admit(member: MemberRecord): boolean {
    if (this.#ports.keyring.isForgotten(member.id)) return false;
    this.#ports.addresses.set(member.id, member);
    return true;
  }

  async #query(order: QueryOrder): Promise<QueryResult> {
    const { result } = await this.routing.request({ kind: "query", ...order });
    if (result !== undefined) return result;
    const message = `the fleet is at its limit of ${queriesPerSecondMax} fleet-wide queries a second`;
    throw new ProblemError({ code: "too-many-requests", message, next: queryLimitAdvice });
  }

  #rowsOf(result: QueryResult, range: IdRange): Rows<v.InferOutput<typeof queryRowSchema>> {
    const rows = result.rows
      .map(({ bytes }) => decodeAs(queryRowSchema, bytes))
      .filter(({ member }) => this.#admit(member));
    const coverage = this.routing.machine.coverageOf(result, range);
    return { rows, isTruncated: result.cutAt !== undefined, coverage };
  }

  #method(name: string): Served {
    const served = this.#served.get(name);
    if (served === undefined) throw new Error(`the RPC method ${name} is not served to queries`);
    return served;
  }

  /** Runs a task for this node, and for the neighbours that the query did not reach. */
  async #evaluate(task: Uint8Array, members: readonly MemberRecord[]): Promise<QueryResult> {
    const { filter, call } = decodeAs(queryTaskSchema, task);
    const selected = members.filter((member) => matchesFilter(member, filter));
    if (call === undefined) return { ...emptyResult, rows: selected.map((member) => rowOf(member)) };
    const { responses, unreachable } = await queryMembers(selected, async (member) => {
      const method = this.#method(call.method);
      const response = await this.#ports.peers.call(member.id, method, call.request, call.timeoutMs);
      return method.isRow(response) ? [rowOf(member, response)] : [];
    });
    const counts = { responded: responses.length, silent: unreachable.length };
    return { ...emptyResult, ...counts, rows: responses.flat(), unreachable };
  }
}

function rowOf(member: MemberRecord, response?: unknown): QueryResult["rows"][number] {
  return { id: member.id, bytes: encodeWithin({ member, response }) };
}

function taskOf(task: Frozen<v.InferInput<typeof queryTaskSchema>>): QueryOrder["task"] {
  const body = encodeWithin(checkedAs(queryTaskSchema, task));
  return { kind: task.call === undefined ? "list" : "call", body };
}

function encodeWithin(value: unknown): Uint8Array {
  const bytes = encode(value);
  if (bytes.length <= resultBytesMax) return bytes;
  const message = `a fleet-wide query carries at most ${resultBytesMax} bytes, but needs ${bytes.length}`;
  throw new ProblemError({ code: "invalid-request", message });
}
