/** Metric types that map to the Prometheus text format. Names end in their unit, and counters in `_total`. */

export type MetricLabels = Readonly<Record<string, string>>;

export interface MetricSample {
  readonly labels: MetricLabels;
  readonly value: number;
}

export interface HistogramSample {
  readonly labels: MetricLabels;
  /**
   * Cumulative counts of values up to `le`, in ascending order of `le`. Larger values appear only in `count`.
   */
  readonly buckets: readonly { readonly le: number; readonly count: number }[];
  readonly count: number;
  readonly sum: number;
}

export type MetricFamily =
  | {
      /** A counter only increases during the life of the process. A gauge is a current value. */
      readonly type: "counter" | "gauge";
      readonly name: string;
      readonly help: string;
      readonly samples: readonly MetricSample[];
    }
  | {
      readonly type: "histogram";
      readonly name: string;
      readonly help: string;
      readonly samples: readonly HistogramSample[];
    };

/** A family of one sample without labels. */
export function single(type: "counter" | "gauge", name: string, help: string, value: number): MetricFamily {
  return { type, name, help, samples: [{ labels: {}, value }] };
}
