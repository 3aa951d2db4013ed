/** The loop that reports one replica's problems and gauges to its agent. */
import { ProblemReporter, type ProgramProblem } from "../../client/problem-reporter.ts";
import { sleep } from "../../client/sleep.ts";
import { gaugeTtlMs, type Gauge } from "../../model/usage/program-gauge.ts";
import type { Running } from "../shipped.ts";

export interface Report {
  readonly problems: readonly ProgramProblem[];
  readonly gauges: readonly Gauge[];
}

const pollMs = 1_000;

/** Runs until the signal aborts. While `current` returns undefined, the report of an earlier process stays. */
export async function keepReporting(
  { client, signal, say }: Pick<Running, "client" | "signal" | "say">,
  current: () => Report | undefined,
): Promise<void> {
  const reporter = new ProblemReporter(client, { signal, log: say });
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
    // An agent that restarts gets the next report. An agent of 0.2.0 takes none.
    await client.reportGauges(gauges).catch(() => {});
  }
}
