/** Selection of the nodes for a user's listing, and collection of their responses. */
import type * as v from "valibot";
import type { DeploymentsApi } from "../../api/deployments.ts";
import { isKnown, unknownProblem } from "../../model/deployment/listed-deployment.ts";
import { formatUnreached, type NodeSelection, type Page } from "../../model/fleet/listing.ts";
import { matchesFilter } from "../../model/fleet/member-filter.ts";
import { isUp, type MemberRecord } from "../../model/fleet/member.ts";
import { idAt, positionOf, wholeRing } from "../../model/fleet/ring.ts";
import type { NodeId } from "../../model/ids.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Frozen, Method, Peers } from "../peers/peers.ts";
import { queryMembers, queryTimeoutMs } from "../peers/query-members.ts";
import { rowsMax, type Discovery, type Responses, type Rows, type Selection } from "./discovery/discovery.ts";
import { membersNamed } from "./node-settings/run-on-node.ts";

export interface ListingPorts {
  readonly discovery: Discovery;
  readonly peers: Peers;
  readonly deployments: Pick<DeploymentsApi, "list" | "inspect" | "events">;
}

/** `members` replaces the search, for a caller that has the records. */
export type MemberSelection = NodeSelection & { readonly members?: readonly MemberRecord[] };

interface Call<Q extends v.GenericSchema, R extends v.GenericSchema, Row> {
  readonly method: Method<Q, R>;
  readonly request: (nodes: number) => Frozen<v.InferInput<Q>>;
  /** Replaces the call to this node. */
  readonly own?: () => Promise<v.InferOutput<R>>;
  readonly row: (member: MemberRecord, response: v.InferOutput<R>) => Row;
  readonly timeoutMs?: number;
}

/** Looks up members. The result omits absent members, and each failed lookup lowers its coverage. */
export async function locateAll(
  discovery: Pick<Discovery, "locate">,
  ids: Iterable<NodeId>,
): Promise<Rows<MemberRecord>> {
  const all = await Promise.all([...new Set(ids)].toSorted().map((id) => discovery.locate(id)));
  const coverage = 1 - all.filter(({ kind }) => kind === "failed").length / Math.max(1, all.length);
  return {
    rows: all.flatMap((one) => (one.kind === "found" ? one.member : [])),
    isTruncated: false,
    coverage,
  };
}

/** Returns one page of member records. Rejects with ProblemError. */
export async function listMembers(
  ports: ListingPorts,
  selection: MemberSelection,
): Promise<Page & { readonly members: readonly MemberRecord[] }> {
  const { discovery } = ports;
  const { members, node, namespace, name, limit = discovery.isPartial ? rowsMax : Infinity } = selection;
  const filter = filterOf(selection);
  let found: Rows<MemberRecord>;
  if (members !== undefined) found = { rows: members, isTruncated: false, coverage: 1 };
  else if (node !== undefined) found = await membersNamed(discovery, node);
  else if (namespace === undefined || !discovery.isPartial) found = await discovery.list(filter);
  else found = await locateAll(discovery, await nodesOf(ports, namespace, name));
  const rows = found.rows.filter((member) => matchesFilter(member, filter));
  const page = rows.toSorted((a, b) => (a.id < b.id ? -1 : 1)).slice(0, limit);
  return {
    members: page,
    ...pageOf({ ...found, isTruncated: found.isTruncated || rows.length > limit }, page.at(-1)),
  };
}

/** Calls a method on one page of members. `unreachable` is empty only if all of them responded. */
export async function gather<Q extends v.GenericSchema, R extends v.GenericSchema, Row>(
  ports: ListingPorts,
  selection: MemberSelection,
  { method, request, own, row, timeoutMs = queryTimeoutMs }: Call<Q, R, Row>,
): Promise<Page & { readonly rows: readonly Row[]; readonly unreachable: readonly string[] }> {
  const { discovery, peers } = ports;
  const rowOf: typeof row = (member, response) =>
    peers.decoded(member.id, method, () => row(member, response));
  if (discovery.isPartial && (selection.members ?? selection.node ?? selection.namespace) === undefined) {
    const sent = request(Math.min(discovery.census().counts.alive, selection.limit ?? rowsMax));
    const result = await discovery.query(method, sent, { ...filterOf(selection), timeoutMs });
    const rows = result.rows.map(({ member, response }) => rowOf(member, response));
    const unreachable = unreachableIn(result);
    return { rows, unreachable, ...pageOf(result, result.rows.at(-1)?.member) };
  }
  const { members, ...page } = await listMembers(ports, selection);
  const sent = request(members.filter(isUp).length);
  const { responses: rows, unreachable } = await queryMembers(members, async (member) =>
    rowOf(
      member,
      await (own && member.id === peers.self ? own() : peers.call(member.id, method, sent, timeoutMs)),
    ),
  );
  const lost = page.coverage === undefined ? [] : ["nodes whose lookup failed"];
  return { rows, unreachable: [...unreachable, ...lost], ...page };
}

/** Describes everything that a query missed. */
export function unreachableIn(result: Responses<unknown>): readonly string[] {
  const { silent, coverage } = result;
  const unreachable = [...result.unreachable];
  if (silent > unreachable.length) unreachable.push(`${silent - unreachable.length} more`);
  if (coverage < 1) unreachable.push(formatUnreached(coverage));
  return unreachable;
}

function filterOf({ status, after, limit }: NodeSelection): Selection {
  const first = after && idAt(positionOf(after) + 1n);
  return { statuses: status && [status], range: { ...wholeRing, ...(first && { first }) }, limit };
}

function pageOf({ isTruncated, coverage }: Rows<unknown>, last: MemberRecord | undefined): Page {
  return { ...(isTruncated && last && { next: last.id }), ...(coverage < 1 && { coverage }) };
}

/** Returns the holders in a namespace, or one deployment's holders, voters and the nodes in its history. */
async function nodesOf({ deployments }: ListingPorts, namespace: string, name?: string): Promise<NodeId[]> {
  if (name === undefined)
    return (await deployments.list(namespace)).flatMap((one) => {
      if (!isKnown(one)) throw new ProblemError(unknownProblem(one, "its nodes cannot be listed"));
      // Only the leader has the figures of the requests.
      return one.replicas.map(({ node }) => node).concat((one.traffic && one.steward) ?? []);
    });
  const view = await deployments.inspect({ namespace, name });
  if (!view.ok) throw new ProblemError(view.error);
  const { signal } = new AbortController();
  const history = await deployments.events({ namespace, name }, { follow: false, sinceIndex: 0, signal });
  if (!history.ok) throw new ProblemError(history.error);
  const { replicas, homes = [], voters = [] } = view.value;
  const places = [...replicas, ...homes, ...(await Array.fromAsync(history.value))];
  return [...voters, ...places.flatMap(({ node }) => node ?? [])];
}
