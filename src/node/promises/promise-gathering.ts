import type { MemberRecord } from "../../model/fleet/member.ts";
import type { PromiseView } from "../../model/views.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { jsonAs } from "../../wire/encoding/codec.ts";
import { promiseViewsSchema } from "../../wire/views/deployments.ts";
import { gather, type ListingPorts } from "../fleet/listings.ts";
import type { NodeSelection } from "../../model/fleet/listing.ts";
import type { PromisesView } from "../../api/fleet.ts";

const promisesTimeoutMs = 5_000;

/** Returns the promises of all reachable nodes. */
export async function gatherPromises(ports: ListingPorts, selection: NodeSelection): Promise<PromisesView> {
  const call = {
    method: methods.promises,
    request: () => ({}),
    row: promisesIn,
    timeoutMs: promisesTimeoutMs,
  };
  const { rows, ...page } = await gather(ports, selection, call);
  return { promises: rows.flat().toSorted((a, b) => (a.promise < b.promise ? -1 : 1)), ...page };
}

function promisesIn({ name }: MemberRecord, { json }: { readonly json: string }): readonly PromiseView[] {
  return jsonAs(promiseViewsSchema, json).map((promise) => ({ ...promise, nodeName: name }));
}
