import type { PromiseId } from "../../model/ids.ts";
import { single, type MetricFamily } from "../../model/usage/metric.ts";
import type { InstanceReport } from "../../model/cohort/promise.ts";

/**
 * Counts instance restarts on this node since the agent started. A report has only the count of one promise,
 * which disappears with the promise.
 */
export class RestartCount {
  readonly #known = new Map<PromiseId, number>();
  #total = 0;

  /**
   * Counts a report and returns it. The first report of a promise from an earlier agent run includes that
   * run's restarts, which are skipped.
   */
  observe(report: InstanceReport): InstanceReport {
    const { promise, phase, restarts } = report;
    const known = this.#known.get(promise) ?? (phase === "admitted" ? 0 : restarts);
    this.#total += Math.max(0, restarts - known);
    if (phase === "stopped") this.#known.delete(promise);
    else this.#known.set(promise, restarts);
    return report;
  }

  families(): readonly MetricFamily[] {
    return [
      single(
        "counter",
        "muster_instance_restarts_total",
        "Instance restarts since the agent started.",
        this.#total,
      ),
    ];
  }
}
