/** Gauges that a program reports through its API socket, and that its agent exports to Prometheus. */
import type { MetricLabels } from "./metric.ts";

export interface Gauge {
  /**
   * The name is exported with `gaugePrefix` in front, so a program cannot imitate one of the agent's own
   * metrics.
   */
  readonly name: string;
  readonly labels?: MetricLabels;
  readonly value: number;
}

export const gaugePrefix = "muster_program_";
/** The pattern for gauge and label names. */
export const gaugeNamePattern = /^[a-z][a-z\d_]{0,63}$/;
/** Labels that the agent adds to every gauge, and that a program may not set. */
export const reservedGaugeLabels: readonly string[] = ["namespace", "deployment", "replica"];
export const gaugeLimits = { count: 2_000, labels: 8, labelValue: 256 } as const;
/** A replica's gauges expire this long after its last report. */
export const gaugeTtlMs = 60_000;
