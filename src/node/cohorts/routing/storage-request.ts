/** Sends a `StorageRequest` from a promise's node to the deployment's leader. */
import type { CohortRef } from "../../../model/cohort/promise.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { StorageRequest, StorageResponse } from "../../../model/storage/slot-storage.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { Peers } from "../../peers/peers.ts";
import { failedCall } from "./change-request.ts";
import { aliveFirst, callLeader, type LeaderRoutePorts } from "./leader-route.ts";

const requestTimeoutMs = 2_000;

/**
 * Returns the slot's committed records after the request. Returns undefined if no leader responds in time,
 * and the request may then still be applied later. Never rejects.
 */
export async function requestStorage(
  ports: LeaderRoutePorts & { readonly peers: Peers; readonly discovery: Pick<Discovery, "known"> },
  cohort: Pick<CohortRef, "group" | "voters">,
  promise: PromiseId,
  request: StorageRequest,
): Promise<StorageResponse | undefined> {
  const deadline = ports.clock.now() + requestTimeoutMs;
  const route = { group: cohort.group, voters: aliveFirst(ports.discovery, cohort.voters) };
  const routed = await callLeader<StorageResponse>(ports, route, deadline, (node, timeoutMs) =>
    ports.peers
      .call(node, methods.storage, { group: cohort.group, promise, request }, timeoutMs)
      .catch(failedCall),
  );
  return routed.ok ? routed.value : undefined;
}
