/** The steps that writes of deployments, stores and documents share: look up, create or update, and retry. */
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import {
  callLeaderForUser,
  mayTakeEffect,
  type Call,
  type Routed,
  type UserRoutePorts,
} from "./leader-route.ts";
import type { WriteDeadline } from "./write-deadline.ts";

/** Returns the pause before the next attempt, or undefined if the error is final. Attempts count from 1. */
export type RetryPolicy = (error: Problem, attempt: number, elapsedMs: number) => number | undefined;

export interface CohortWrite<Found, T> {
  readonly lookUp: () => Promise<Outcome<Found, Problem>>;
  /** Called if the lookup found no record, or a tombstone. */
  readonly ifAbsent: (found: Found) => Promise<Outcome<T, Problem>>;
  readonly ifPresent: (record: CohortRecord) => Promise<Outcome<T, Problem>>;
  /** A mutex to hold during `lookUp` and `ifAbsent`, so that concurrent requests create only one cohort. */
  readonly withLock?: <Result>(steps: () => Promise<Result>) => Promise<Result>;
  /** By default, only conflicts are retried. */
  readonly retry?: RetryPolicy;
}

const conflictPauseMs = 100;
const conflictsMax = 15;

/** After a conflict, the cohort was just deleted or recovered, or another node created it concurrently. */
const retryConflicts: RetryPolicy = ({ code }, attempt) =>
  code === "conflict" && attempt <= conflictsMax ? conflictPauseMs : undefined;

export async function writeToCohort<Found extends { readonly record: CohortRecord | undefined }, T>(
  clock: Clock,
  deadline: WriteDeadline,
  {
    lookUp,
    ifAbsent,
    ifPresent,
    withLock = (steps) => steps(),
    retry = retryConflicts,
  }: CohortWrite<Found, T>,
): Promise<Outcome<T, Problem>> {
  for (let attempt = 1; ; attempt++) {
    const result = await withLock(async (): Promise<CohortRecord | Outcome<T, Problem>> => {
      deadline.throwIfCancelled();
      const found = await lookUp();
      if (!found.ok) return found;
      const { record } = found.value;
      return record?.deleted === false ? record : ifAbsent(found.value);
    });
    const outcome = "ok" in result ? result : await ifPresent(result);
    if (!outcome.ok && outcome.error.isOutcomeUnknown === true) deadline.noteUnknownOutcome();
    const pauseMs = outcome.ok ? undefined : retry(outcome.error, attempt, clock.now() - deadline.startedAt);
    if (pauseMs === undefined) return outcome;
    await pause(clock, pauseMs);
  }
}

/** Routes a write to the cohort's leader. Sends nothing after the deadline, or once the client has left. */
export async function writeToLeader<T>(
  ports: UserRoutePorts,
  record: CohortRecord,
  deadline: WriteDeadline,
  send: Call<T>,
): Promise<Routed<T>> {
  return callLeaderForUser(ports, record, async (node, timeoutMs) => {
    await deadline.beginWrite();
    const response = await send(node, timeoutMs);
    if (mayTakeEffect(response)) deadline.noteUnknownOutcome();
    return response;
  });
}
