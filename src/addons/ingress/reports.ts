/** The loop that reports one replica's problems and gauges to its agent. */
import { ProblemReporter, type ProgramProblem } from "../../client/problem-reporter.ts";
import { sleep } from "../../client/sleep.ts";
import { gaugeTtlMs, type Gauge } from "../../model/usage/program-gauge.ts";
import type { RunContext } from "../addon.ts";

export interface Report {
  readonly problems: readonly ProgramProblem[];
  readonly gauges: readonly Gauge[];
}

const pollMs = 1_000;

/**
 * Reports until the signal aborts. While `current` returns undefined, the agent keeps the previous process's
 * report.
 */
export async function keepReporting(
  { client, signal, log }: Pick<RunContext, "client" | "signal" | "log">,
  current: () => Report | undefined,
): Promise<void> {
  const reporter = new ProblemReporter(client, { signal, log });
  let sent: { readonly gauges: readonly Gauge[]; readonly atMs: number } | undefined;
  for (; !signal.aborted; await sleep(pollMs, signal)) {
    const report = current();
    if (report === undefined) continue;
    const { problems, gauges } = report;
    reporter.report(problems);
    const atMs = performance.now();
    if (sent !== undefined && atMs - sent.atMs < gaugeTtlMs / 4 && Bun.deepEquals(gauges, sent.gauges))
      continue;
    sent = { gauges, atMs };
    // Errors are ignored. A restarting agent gets the next report, and a 0.2.0 agent does not support gauges.
    await client.reportGauges(gauges).catch(() => {});
  }
}
