/**
 * Attaches the tail of a job attempt's output to the attempt's final status report to the cohort. The tail is
 * encrypted, because it may contain secrets.
 */
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import { outputBytesKept } from "../../../model/jobs/job.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import type { CrashOutputPorts } from "./crash-output.ts";

const readTimeoutMs = 2_000;

export function hasOutput(
  { phase }: InstanceReport,
  view: PromiseEntryView | undefined,
): view is PromiseEntryView {
  return phase === "completed" && view?.terms.run !== undefined;
}

/**
 * Adds the output of the failed container or, if none failed, of the first container that is not an init
 * container. Never rejects.
 */
export async function withOutput(
  { clock, logger, runtime, seal }: Omit<CrashOutputPorts, "cohortRecordOf" | "store">,
  report: InstanceReport,
  view: PromiseEntryView | undefined,
): Promise<InstanceReport> {
  if (!hasOutput(report, view)) return report;
  const failed = report.containers.find(({ exitCode = 0 }) => exitCode !== 0)?.name;
  const container = view.containers.find(({ name, isInit }) =>
    failed === undefined ? !isInit : name === failed,
  );
  if (container === undefined) return report;
  const abort = new AbortController();
  const cancel = clock.at(clock.now() + readTimeoutMs, () => abort.abort());
  let text = "";
  try {
    for await (const line of runtime.logs(container.id, {
      follow: false,
      tail: outputBytesKept,
      signal: abort.signal,
    }))
      text = `${text}${line.text}\n`.slice(-outputBytesKept);
  } catch (error) {
    logger.debug("failed to read the output of a job attempt", {
      promise: report.promise,
      error: String(error),
    });
  }
  cancel();
  const tail = Buffer.from(text)
    .subarray(-outputBytesKept)
    .toString()
    .replace(/^\uFFFD+/, "");
  return { ...report, sealedOutput: seal.seal(tail, report.promise) };
}
