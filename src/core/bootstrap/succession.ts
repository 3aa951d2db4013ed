/** How a new deployment, store or document follows the deleted ones of its name (rule F11). */
import { restoredSeries, seriesAfter } from "../../model/cohort/ancestry.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { DeploymentId, GroupId } from "../../model/ids.ts";

/** Two full lines of ancestors. */
const priorLineMax = 18;

export interface Succession {
  readonly epoch: number;
  /** As in `CohortRecord`, or "new" to begin a series after epoch 1. */
  readonly series?: readonly GroupId[] | "new" | undefined;
  /** As in `CohortRecord`. */
  readonly priorLine?: CohortRecord["priorLine"] | undefined;
  /** The `longestLeaseMs` of the predecessor's tombstone. */
  readonly priorLeaseMs?: number | undefined;
  /** The `requests` of the predecessor's tombstone. */
  readonly priorRequests?: readonly string[] | undefined;
}

/** Without a tombstone, the new epoch exceeds `evictedEpoch`, so fencing tokens and versions never fall. */
export function successionAfter(tombstone: CohortRecord | undefined, evictedEpoch: number): Succession {
  if (tombstone !== undefined)
    return {
      epoch: tombstone.epoch + 1,
      series: seriesAfter(tombstone),
      priorLine: priorLineAfter(tombstone),
      priorLeaseMs: tombstone.longestLeaseMs,
      priorRequests: tombstone.requests,
    };
  return evictedEpoch === 0 ? { epoch: 1 } : { epoch: evictedEpoch + 1, series: "new" };
}

/** Keeps the forks of earlier predecessors too. A tombstone has no spec version, but its own is at least as high. */
function priorLineAfter({ ancestry, group, version, priorLine }: CohortRecord): CohortRecord["priorLine"] {
  const line = (ancestry?.line ?? []).map((one) => ({ group: one.group, specVersion: one.specVersion }));
  return line.length > 0
    ? [...(priorLine ?? []), ...line, { group, specVersion: version }].slice(-priorLineMax)
    : priorLine;
}

export function successionOfRestore(deployment: DeploymentId, epoch: number): Succession {
  return { epoch, series: restoredSeries(deployment, epoch) };
}
