/**
 * Metrics for the last failover of each deployment that this node leads, derived from the incidents in the
 * deployment's event history.
 */
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { MetricFamily } from "../../model/usage/metric.ts";
import { incidentsOf } from "../../format/timeline/incidents.ts";
import { shownName } from "../../format/volume-names.ts";

interface Cohort {
  readonly record: { readonly namespace: string; readonly name: string };
  readonly isLeader: boolean;
  readonly state: { readonly history: readonly HistoryEvent[] } | undefined;
}

interface Failover {
  readonly atMs: number;
  readonly tookMs: number;
}

export class FailoverMetrics {
  /**
   * Cache keyed by the history array. A changed history is a new array, so each array is scanned only once.
   */
  readonly #last = new WeakMap<readonly HistoryEvent[], Failover | undefined>();

  families(cohorts: readonly Cohort[]): readonly MetricFamily[] {
    const all = cohorts.flatMap(({ record: { namespace, name }, isLeader, state }) => {
      const last = isLeader && state !== undefined ? this.#lastOf(state.history) : undefined;
      return last === undefined ? [] : { labels: { namespace, deployment: shownName(name) }, ...last };
    });
    return [
      {
        type: "gauge",
        name: "muster_deployment_last_failover_timestamp_seconds",
        help: "Time of the last contact with the machine whose failure caused a deployment's last completed failover.",
        samples: all.map(({ labels, atMs }) => ({ labels, value: atMs / 1000 })),
      },
      {
        type: "gauge",
        name: "muster_deployment_last_failover_duration_seconds",
        help: "Duration of a deployment's last completed failover, from the last contact with the failed machine until the replacement replicas were ready.",
        samples: all.map(({ labels, tookMs }) => ({ labels, value: tookMs / 1000 })),
      },
    ];
  }

  #lastOf(history: readonly HistoryEvent[]): Failover | undefined {
    if (!this.#last.has(history)) {
      const failovers = incidentsOf(history, (node) => node).flatMap(({ kind, atMs, tookMs }) =>
        kind === "death" && tookMs !== undefined ? { atMs, tookMs } : [],
      );
      this.#last.set(history, failovers.at(-1));
    }
    return this.#last.get(history);
  }
}
