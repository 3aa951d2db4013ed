/**
 * Custom gauges that programs on this node have reported through the API. They are kept in memory, and expire
 * unless they are reported again.
 */
import type { MetricFamily } from "../../model/usage/metric.ts";
import { gaugePrefix, gaugeTtlMs, type Gauge } from "../../model/usage/program-gauge.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ProgramReplica } from "../../model/permissions/caller.ts";

export class ProgramGauges {
  readonly #clock: Pick<Clock, "now">;
  readonly #byReplica = new Map<
    string,
    { readonly gauges: readonly Required<Gauge>[]; readonly expiresAt: number }
  >();

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  /** Replaces the replica's gauges. */
  report(
    { deployment, replica }: Pick<ProgramReplica, "deployment" | "replica">,
    gauges: readonly Gauge[],
  ): void {
    this.#dropExpired();
    const [namespace = "", name = ""] = deployment.split("/");
    const own = { namespace, deployment: name, replica: `${replica}` };
    this.#byReplica.set(`${deployment}/${replica}`, {
      gauges: gauges.map((gauge) => ({ ...gauge, labels: { ...gauge.labels, ...own } })),
      expiresAt: this.#clock.now() + gaugeTtlMs,
    });
  }

  families(): readonly MetricFamily[] {
    this.#dropExpired();
    const all = [...this.#byReplica.values()].flatMap(({ gauges }) => gauges);
    return [...Map.groupBy(all, ({ name }) => name)].map(([name, gauges]) => ({
      type: "gauge",
      name: `${gaugePrefix}${name}`,
      help: "Reported by a program.",
      samples: gauges.map(({ labels, value }) => ({ labels, value })),
    }));
  }

  #dropExpired(): void {
    for (const [key, { expiresAt }] of this.#byReplica)
      if (this.#clock.now() >= expiresAt) this.#byReplica.delete(key);
  }
}
