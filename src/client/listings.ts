/** Reading of the listings that an agent returns in pages. */
import { requireComplete, type NodeSelection, type Page } from "../model/fleet/listing.ts";
import type { DataRef } from "../model/storage/snapshot.ts";
import type { NodesPage, NodesQuery } from "../api/fleet.ts";
import type { Route } from "../api/routes.ts";
import type { RequestOf, ResponseOf } from "./http/calls.ts";
import type { AuditQuery } from "../api/audit.ts";

export function listingsOf(
  json: <const R extends Route>(route: R, sent: RequestOf<R>) => Promise<ResponseOf<R>>,
) {
  const allNodes = async (): Promise<NodesPage> => ({ nodes: await json("GET /v1/nodes", {}) });
  const listNodes = (wanted: NodesQuery): Promise<NodesPage> =>
    readPages(wanted, (query) => json("GET /v1/nodes/page", { query }));
  return {
    listNodes,
    /** Returns at least the `needed` nodes, or rejects. Without `needed`, a partial view allows 1,000 nodes. */
    nodes: async (needed?: NodesQuery): Promise<NodesPage["nodes"]> => {
      const { nodes, ...page } = await (needed === undefined ? allNodes() : listNodes(needed));
      if (needed?.node === undefined || nodes.length === 0) requireComplete(page);
      return nodes;
    },
    /** Like `nodes`, but omits the nodes that a partition or a large outage hides from a partial view. */
    reachableNodes: async (needed: NodesQuery = {}): Promise<NodesPage["nodes"]> =>
      (await listNodes(needed)).nodes,
    promises: (scope: "fleet" | "node", selection: NodeSelection = {}) =>
      readPages(selection, (page) => json("GET /v1/promises", { query: { scope, ...page } })),
    audit: (query: AuditQuery = {}) => json("GET /v1/audit", { query }),
    placement: () => json("GET /v1/placement", {}),
    usage: (scope: "fleet" | "node", selection: NodeSelection = {}) =>
      readPages(selection, (page) => json("GET /v1/usage", { query: { scope, ...page } })),
    allVolumes: (selection: NodeSelection = {}) =>
      readPages(selection, (query) => json("GET /v1/volumes/all", { query })),
    locateVolumes: ({ replica: _replica, ...query }: DataRef) => json("GET /v1/volumes/locations", { query }),
  };
}

/** Reads one page if the selection has a `limit`, and otherwise joins all pages. */
async function readPages<Result extends Page>(
  selection: NodeSelection,
  read: (selection: NodeSelection) => Promise<Result>,
): Promise<Result> {
  let result = await read(selection);
  while (result.next !== undefined && selection.limit === undefined) {
    const { next: after, ...before } = result;
    const page = await read({ ...selection, after });
    const added = new Map<string, unknown>(Object.entries(page));
    const lists = Object.entries(before).flatMap(([field, value]): [string, unknown][] =>
      Array.isArray(value) ? [[field, [...new Set([value, added.get(field) ?? []].flat())]]] : [],
    );
    result = { ...before, ...page, ...Object.fromEntries(lists) };
  }
  return result;
}
