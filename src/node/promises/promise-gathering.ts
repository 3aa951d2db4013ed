import type { Members } from "../../core/cohort/messages.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { PromiseView } from "../../model/views.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { jsonAs } from "../../wire/encoding/codec.ts";
import { promiseViewsSchema } from "../../wire/views/deployments.ts";
import type { FleetView } from "../cohorts/views/deployment-views.ts";
import { queryMembers } from "../peers/query-members.ts";
import type { Peers } from "../peers/peers.ts";

/**
 * Timeout of a query for a node's promises. The timeout is long because the node first scans its replicas for
 * files outside named volumes. Commands need the result of that scan in order to refuse to destroy such
 * files.
 */
const promisesTimeoutMs = 5_000;
const retryPauseMs = 250;

/** Returns the promises of all reachable nodes. */
export async function gatherPromises(
  peers: Peers,
  members: readonly MemberRecord[],
  timeoutMs: number = promisesTimeoutMs,
): Promise<{ readonly promises: readonly PromiseView[]; readonly unreachable: readonly string[] }> {
  const { responses, unreachable } = await queryMembers(members, async ({ id, name }) => {
    const { json } = await peers.call(id, methods.promises, {}, timeoutMs);
    return jsonAs(promiseViewsSchema, json).map((promise) => ({ ...promise, nodeName: name }));
  });
  return { promises: responses.flat().toSorted((a, b) => (a.promise < b.promise ? -1 : 1)), unreachable };
}

export interface LivePromisesPorts {
  readonly peers: Peers;
  readonly clock: Clock;
  readonly view: FleetView;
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
  { peers, clock, view, fleet }: LivePromisesPorts,
  nodes: ReadonlySet<NodeId>,
): Promise<LivePromises> {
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
      const { promises, unreachable } = await gatherPromises(peers, [member], leftMs);
      if (unreachable.length === 0) return { promises, silent: [] };
      await pause(clock, retryPauseMs);
    }
    return { promises: [], silent: [] };
  };
  const results = await Promise.all([...nodes].map(gatherOne));
  return {
    promises: results.flatMap(({ promises }) => promises),
    silent: results.flatMap(({ silent }) => silent).toSorted(),
  };
}
