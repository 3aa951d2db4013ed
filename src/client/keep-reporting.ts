/** The loop that reports a program's problems and gauges to the agent on its node. */
import { ProblemReporter, type ProgramProblem } from "./problem-reporter.ts";
import { sleep } from "./sleep.ts";
import { gaugeTtlMs, type Gauge } from "../model/usage/program-gauge.ts";
import type { MusterClient } from "./muster-client.ts";

export interface Report {
  readonly problems: readonly ProgramProblem[];
  readonly gauges: readonly Gauge[];
}

const pollMs = 1_000;

/**
 * Reports until the signal aborts. Nothing is sent while `current` returns undefined, so after a controller
 * restart the agent keeps the last report until the controller has a new report.
 */
export async function keepReporting(
  {
    client,
    signal,
    log,
  }: { readonly client: MusterClient; readonly signal: AbortSignal; readonly log: (line: string) => void },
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
    // Errors are ignored. An agent that is restarting gets the next report.
    await client.reportGauges(gauges).catch(() => {});
  }
}
