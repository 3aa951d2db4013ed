/** The GitOps add-on's main loop, which runs one reconcile round per polling interval. */
import { ProblemReporter } from "../../client/problem-reporter.ts";
import { sleep } from "../../client/sleep.ts";
import type { RunContext } from "../addon.ts";
import type { Checkout } from "./checkout.ts";
import { watchPause } from "./pause.ts";
import { problemsOf } from "./problems.ts";
import { round } from "./round.ts";
import { linesOf } from "./errors.ts";
import { intervalMs } from "./interval.ts";

const retryMs = 10_000;

export async function run(
  running: RunContext,
  checkOut: (signal: AbortSignal) => Promise<Checkout>,
): Promise<void> {
  const { client, self, values, log } = running;
  const reporter = new ProblemReporter(client, { signal: running.signal, log });
  const everyMs = intervalMs(values["every"] ?? "");
  // Aborted when the user pauses or resumes the add-on. The abort interrupts a fetch or a sleep, but never an
  // apply.
  let wake = new AbortController();
  const watching = watchPause(running, () => wake.abort());
  for (let logged = ""; !running.signal.aborted;) {
    wake = new AbortController();
    const signal = AbortSignal.any([running.signal, wake.signal]);
    const { status, failure } = await round({ ...running, signal }, () => checkOut(signal)).then(
      (result) => ({ status: result, failure: "" }),
      (error: unknown) => ({ status: undefined, failure: `stalled: ${linesOf(error).join("; ")}` }),
    );
    if (signal.aborted) continue;
    reporter.report(problemsOf(self, status, Date.now()));
    if (failure !== logged) log(failure || "recovered");
    logged = failure;
    await sleep(failure || status?.watch ? Math.min(everyMs, retryMs) : everyMs, signal);
  }
  await watching;
}
