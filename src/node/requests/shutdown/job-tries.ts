/** The tries of jobs on a node that is about to stop all its containers. A try without a report would count as lost. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { Members } from "../../../core/cohort/messages.ts";
import type { NodeId } from "../../../model/ids.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";

export interface JobTriesPorts {
  readonly clock: Clock;
  readonly fleetSnapshot: () => Members;
  readonly promiseTable: PromiseTableDriver;
}

/** The wait for reports outlasts an election. */
const reportTimeoutMs = 10_000;
const pollIntervalMs = 50;

/** Refuses further tries, and gives back those that have not started. */
export function returnTries({ promiseTable }: JobTriesPorts, node: NodeId, reason: Cause): void {
  promiseTable.awards.addAdmissionCheck({
    finalRefusal: ({ run }) => run && { node, reason: "stopping", detail: causeText("node-stopping") },
  });
  const unstarted = promiseTable.entries().flatMap((one) => (one.isUnstarted ? one.terms.id : []));
  promiseTable.giveBack(unstarted, reason);
}

/** Waits until the leaders know the result of each try that has ended. Such a try then leaves the promise table. */
export async function awaitTryReports({ clock, fleetSnapshot, promiseTable }: JobTriesPorts): Promise<void> {
  const isUnreported = (): boolean =>
    promiseTable
      .entries()
      .some(
        ({ terms, desired, report }) => terms.run && (desired === "released" || report.phase === "completed"),
      );
  const until = clock.now() + reportTimeoutMs;
  const mayHaveLeader = (): boolean => fleetSnapshot().alive.some(({ isLeaving }) => isLeaving !== true);
  while (isUnreported() && mayHaveLeader() && clock.now() < until) await pause(clock, pollIntervalMs);
}
