/** Metrics about the space in the replicated volumes that this node has mounted. */
import type { CopyMetadata } from "../../model/storage/replication.ts";
import type { MetricFamily } from "../../model/usage/metric.ts";
import { shownName } from "../../format/volume-names.ts";

interface Usage {
  readonly sizeBytes: number;
  readonly usedBytes: number;
}

export function volumeMetrics(
  copies: readonly { readonly metadata: CopyMetadata; readonly usage?: Usage }[],
): readonly MetricFamily[] {
  const gauge = (name: string, help: string, field: keyof Usage): MetricFamily => ({
    type: "gauge",
    name,
    help,
    samples: copies.flatMap(({ metadata: { namespace, name, replica }, usage }) =>
      usage === undefined
        ? []
        : { labels: { namespace, deployment: shownName(name), replica: `${replica}` }, value: usage[field] },
    ),
  });
  return [
    gauge(
      "muster_volume_size_bytes",
      "Size of the file system with a replica's replicated volumes.",
      "sizeBytes",
    ),
    gauge(
      "muster_volume_used_bytes",
      "Used space in the file system with a replica's replicated volumes.",
      "usedBytes",
    ),
  ];
}
