/** A node's labels and taints, which users set to control scheduling. */

export interface LabelsAndTaints {
  readonly labels: Readonly<Record<string, string>>;
  /** Sorted. Each taint repels the replicas that do not tolerate it. */
  readonly taints: readonly string[];
}

/** A partial update. Labels and taints that are not listed stay unchanged. */
export interface LabelsAndTaintsChange {
  /** Null removes the label. */
  readonly labels: Readonly<Record<string, string | null>>;
  /** False removes the taint. */
  readonly taints: Readonly<Record<string, boolean>>;
}

export const noChange: LabelsAndTaintsChange = { labels: {}, taints: {} };

/** The size limit is small because labels and taints are gossiped in datagrams. */
export const labelsAndTaintsBytesMax = 400;

/** The taint that an outbound-only node sets on itself while it is outside the overlay network. */
export const noOverlayTaint = "no-overlay";

/** Built-in labels that every node has. */
export const ownLabels = ["node", "zone", "arch", "runs"] as const;

export function changedLabelsAndTaints(
  labels: LabelsAndTaints["labels"],
  change: LabelsAndTaintsChange,
): LabelsAndTaints {
  const all = Object.entries({ ...labels, ...change.labels }).sort(([a], [b]) => (a < b ? -1 : 1));
  return {
    labels: Object.fromEntries(all.flatMap(([key, value]) => (value === null ? [] : [[key, value]]))),
    taints: Object.keys(change.taints)
      .filter((taint) => change.taints[taint] === true)
      .toSorted(),
  };
}

/** Merges two successive changes into one. */
export function joinedChanges(
  first: LabelsAndTaintsChange,
  second: LabelsAndTaintsChange,
): LabelsAndTaintsChange {
  return {
    labels: { ...first.labels, ...second.labels },
    taints: { ...first.taints, ...second.taints },
  };
}
