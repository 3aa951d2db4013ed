import type { PromiseId } from "../../model/ids.ts";
import { single, type MetricFamily } from "../../model/usage/metric.ts";
import type { InstanceReport } from "../../model/cohort/promise.ts";

/**
 * Counts instance restarts on this node since the agent started. The total is kept here because each status
 * report counts the restarts of only one instance, and disappears when the promise is removed.
 */
export class RestartCount {
  readonly #known = new Map<PromiseId, number>();
  #total = 0;

  /**
   * Adds the new restarts in `report` to the total, and returns `report`. For a promise adopted from an
   * earlier agent run, the restarts in its first report are not counted.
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
