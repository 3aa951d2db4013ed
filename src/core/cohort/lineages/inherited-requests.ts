/**
 * The request IDs that outlive a cohort. The tombstone has the newest ones, and the next cohort of the same name
 * begins with a refusal for each. A repeated write therefore changes no new object of that name, and recreates no
 * store or document. A repeated declaration does recreate a deployment, as the API promises.
 */
import { tombstoneRequestsMax, type CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { CohortState } from "../state.ts";

/** Stored in the replicated state and recognized by its text, which must therefore stay the same in every release. */
const repeatProblem: Problem = {
  code: "not-found",
  message:
    "a request with this Idempotency-Key has already been applied, and its object has been deleted; it was not applied again",
  next: "send a new key with each new request",
};

export function isRepeatAfterDeletion({ message }: Problem): boolean {
  return message === repeatProblem.message;
}

/** Returns the ID of a request of Muster's own, which no tombstone keeps. An `Idempotency-Key` has no space. */
export function internalRequestId(hash: string): string {
  return `own ${hash.slice(0, 32)}`;
}

/** Returns the IDs for the tombstone, oldest first. A refused request may still be applied once, and is left out. */
export function requestsToInherit({ requests }: Pick<CohortState, "requests">): readonly string[] {
  return [...requests]
    .filter(([, outcome]) => outcome.ok || isRepeatAfterDeletion(outcome.error))
    .map(([requestId]) => requestId)
    .filter((requestId) => !requestId.includes(" "))
    .slice(-tombstoneRequestsMax);
}

/** Returns the state of a new cohort with the refusals, as its oldest requests. */
export function withInheritedRequests(state: CohortState, inherited: readonly string[] = []): CohortState {
  const refusals = inherited.map((requestId) => [requestId, refused(repeatProblem)] as const);
  return { ...state, requests: new Map([...refusals, ...state.requests]) };
}

/** Returns the refusal of a request that would create an object on the tombstone that lists this request. */
export function refusalOfRepeat(
  tombstone: CohortRecord | undefined,
  requestId: string | undefined,
): Outcome<never, Problem> | undefined {
  return tombstone?.requests?.some((one) => one === requestId) === true ? refused(repeatProblem) : undefined;
}
