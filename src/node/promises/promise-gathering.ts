import type { Members } from "../../core/cohort/messages.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { PromiseView } from "../../model/views.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { jsonAs } from "../../wire/encoding/codec.ts";
import { promiseViewsSchema } from "../../wire/views/deployments.ts";
import type { Peers } from "../peers/peers.ts";
import { gather, type ListingPorts } from "../fleet/listings.ts";
import type { NodeSelection } from "../../model/fleet/listing.ts";
import type { PromisesView } from "../../api/fleet.ts";
import { confirmedView, type LocatingPorts } from "../cohorts/views/located-view.ts";

/**
 * Timeout of a query for a node's promises. The timeout is long because the node first scans its replicas for
 * files outside named volumes. Commands need the result of that scan in order to refuse to destroy such
 * files.
 */
const promisesTimeoutMs = 5_000;
const retryPauseMs = 250;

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

export interface LivePromisesPorts extends LocatingPorts {
  readonly peers: Peers;
  readonly clock: Clock;
  readonly fleet: () => Members;
}

export interface LivePromises {
  readonly promises: readonly PromiseView[];
  /** The names of the nodes that did not respond but are not considered dead. */
  readonly silent: readonly string[];
}

/**
 * Returns the promises of `nodes`, skipping dead nodes. A failed call is retried until the timeout, because
 * the node may be restarting or about to be declared dead.
 */
export async function gatherLivePromises(
  ports: LivePromisesPorts,
  nodes: ReadonlySet<NodeId>,
): Promise<LivePromises> {
  const { peers, clock, fleet } = ports;
  const view = await confirmedView(ports, nodes);
  const end = clock.now() + promisesTimeoutMs;
  const liveMember = (id: NodeId): MemberRecord | undefined => {
    const member = view.member(id);
    const isGone =
      member?.status === "dead" || member?.status === "left" || fleet().dead.some((one) => one.id === id);
    return isGone ? undefined : member;
  };
  const gatherOne = async (id: NodeId): Promise<LivePromises> => {
    for (let member = liveMember(id); member !== undefined; member = liveMember(id)) {
      const leftMs = end - clock.now();
      if (leftMs <= 0) return { promises: [], silent: [member.name] };
      try {
        return {
          promises: promisesIn(member, await peers.call(id, methods.promises, {}, leftMs)),
          silent: [],
        };
      } catch {
        await pause(clock, retryPauseMs);
      }
    }
    return { promises: [], silent: [] };
  };
  const results = await Promise.all([...nodes].map(gatherOne));
  return {
    promises: results.flatMap(({ promises }) => promises),
    silent: results.flatMap(({ silent }) => silent).toSorted(),
  };
}
