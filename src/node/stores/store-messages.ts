/** User-facing errors of stores. */
import { advise } from "../../model/problems/advice-text.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import {
  recoveryLoss,
  storeKeyOf,
  storeName,
  storesMax,
  writeBurstMax,
  writesPerSecond,
  type StoreKey,
} from "../../model/storage/store.ts";
import type { RouteFailure } from "../cohorts/routing/leader-route.ts";
import { retryAdvice } from "../cohorts/routing/no-leader.ts";
import { areLostVotersOff, nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";

export function noStore(store: StoreKey): Problem {
  return {
    code: "not-found",
    message: `there is no store ${storeName(store)}`,
    ...advise`${{ kind: "list-stores" }} lists the stores; the first write creates one`,
  };
}

export function movedStore(store: StoreKey): Problem {
  return {
    code: "conflict",
    message: `the store ${storeName(store)} was deleted or moved to other nodes during the request`,
    ...advise`try again; if the error persists, the voters have lost its data: ${{ kind: "recover-store", store: storeName(store) }}`,
  };
}

export function noValue(store: StoreKey, key: string): Problem {
  return { code: "not-found", message: `the store ${storeName(store)} has no key ${key}` };
}

export function unknownStore(store: StoreKey, silent: readonly string[]): Problem {
  return {
    code: "no-quorum",
    message: `cannot determine whether the store ${storeName(store)} exists: the nodes that would know cannot be reached (${silent.join(", ")})`,
    ...advise`retry from another node, or when the listed nodes respond; if they are off: ${{ kind: "confirm-off" }}`,
  };
}

export function tooManyWrites(store: StoreKey): Problem {
  return {
    code: "too-many-requests",
    message: `the store ${storeName(store)} accepts ${writesPerSecond} writes per second, in bursts of ${writeBurstMax}; nothing was changed`,
    next: "try again in a moment",
  };
}

export function tooManyStores(store: StoreKey): Problem {
  return {
    code: "over-quota",
    message: `the store ${storeName(store)} was not created: the namespace has reached its limit of ${storesMax} stores`,
    next: "use an existing store, or delete one",
  };
}

export function unsealable(store: StoreKey, key: string): Problem {
  return {
    code: "internal",
    message: `the secret value ${storeName(store)}/${key} cannot be decrypted: it was encrypted with another fleet's key, or is damaged`,
    next: "set it again",
  };
}

export function noCopy(record: CohortRecord, view: FleetView): Problem {
  const voters = record.voters.map((id) => nodeNameOf(view, id)).join(", ");
  return {
    code: "conflict",
    message: `the store ${storeName(storeKeyOf(record))} was not recovered: no responding machine has a copy, so all its values would be lost`,
    next: `bring back a voter (${voters}), or discard the values with --even-empty`,
  };
}

export function hasMajority({ voters }: CohortRecord, view: FleetView): boolean {
  return 2 * voters.filter((id) => view.member(id)?.status === "alive").length > voters.length;
}

/** Returns the error for a store whose leader did not respond. `failure` is undefined if no voter was asked. */
export function noResponseProblem(
  record: CohortRecord,
  view: FleetView,
  failure: RouteFailure | undefined,
): Problem {
  const { isStale = false, mayBeDone = false } = failure ?? {};
  const store = storeName(storeKeyOf(record));
  if (isStale && !mayBeDone && hasMajority(record, view))
    return { ...movedStore(storeKeyOf(record)), code: "no-steward" };
  const marked = (problem: Problem): Problem => (mayBeDone ? withUnknownOutcome(problem) : problem);
  // With the confirmation, a store still waits if it has no copy, or if automatic recovery is off.
  const isConfirmed = areLostVotersOff(view, record.voters);
  const recover = advise`bring a voter back; or make sure that the unreachable voters are powered off, then give up ${recoveryLoss(record)}: ${isConfirmed ? { kind: "recover-store", store } : { kind: "confirm-off" }}`;
  if (hasMajority(record, view)) {
    const retry = mayBeDone ? "read the value before you repeat the write" : "try again in a moment";
    return marked({
      code: "no-steward",
      message: `the machines of the store ${store} did not respond in time`,
      ...retryAdvice(record, view, { next: retry }, recover),
    });
  }
  const voters = record.voters.map(
    (id) => `${nodeNameOf(view, id)} is ${view.member(id)?.status ?? "unknown"}`,
  );
  return marked({
    code: "no-quorum",
    message: `the store ${store} has no quorum: too few of its Raft voters respond (${voters.join(", ")})`,
    ...recover,
  });
}
