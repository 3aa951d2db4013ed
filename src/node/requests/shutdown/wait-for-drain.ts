/**
 * The first step of leaving the fleet: waiting until this node's replicas are serving on other nodes, where
 * that is possible.
 */
import { canOverlap } from "../../../model/deployment/template.ts";
import { type Clock, pause } from "../../../ports/clock.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";

/**
 * The wait ends if no replica has moved for this long. The time is enough for an image pull, and bounds the
 * wait if no other node has capacity.
 */
const progressTimeoutMs = 10_000;
const pollIntervalMs = 50;

export async function waitForDrain({
  clock,
  promiseTable,
}: {
  readonly clock: Clock;
  readonly promiseTable: Pick<PromiseTableDriver, "entries">;
}): Promise<void> {
  const serving = (): number =>
    promiseTable
      .entries()
      .filter(
        ({ terms, report }) => report.ready && report.unnamedData === undefined && canOverlap(terms.template),
      ).length;
  let left = serving();
  let until = clock.now() + progressTimeoutMs;
  while (left > 0 && clock.now() < until) {
    await pause(clock, pollIntervalMs);
    const now = serving();
    if (now < left) until = clock.now() + progressTimeoutMs;
    left = now;
  }
}
