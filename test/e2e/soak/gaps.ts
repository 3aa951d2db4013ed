/** Separates the part of a gap in writes that the faults force from the part that Muster needs to recover. */

/** A period in which a machine is down or, with `peer`, cannot reach that other machine. */
export interface Outage {
  readonly machine: string;
  readonly peer?: string;
  readonly fromMs: number;
  readonly toMs: number;
}

/** The machines with a volume's voters and current copies, as its leader reported them at one time. */
export interface Placement {
  readonly atMs: number;
  readonly voters: readonly string[];
  readonly current: readonly string[];
}

/** The period between two acknowledged writes. */
export interface Gap {
  readonly fromMs: number;
  readonly toMs: number;
}

/**
 * Returns the time from the last moment at which a volume lacked a quorum or a current copy to the end of the gap.
 * The result is the whole gap if no volume lacked either, and 0 if the write came before they were back.
 * `volumes` has the placements of each volume that the write needs, oldest first.
 */
export function recoveryMs(
  { fromMs, toMs }: Gap,
  outages: readonly Outage[],
  volumes: readonly (readonly Placement[])[],
): number {
  const changes = [
    ...outages.flatMap((one) => [one.fromMs, one.toMs]),
    ...volumes.flat().map(({ atMs }) => atMs),
  ];
  const times = [fromMs, ...changes.filter((atMs) => fromMs < atMs && atMs < toMs)].toSorted((a, b) => a - b);
  const lastBlocked = times.findLastIndex((nowMs) => {
    const active = outages.filter((one) => one.fromMs <= nowMs && nowMs < one.toMs);
    return volumes.some((placements) => {
      const placement = placements.findLast(({ atMs }) => atMs <= nowMs);
      return placement !== undefined && !hasQuorumAndCopy(placement, active);
    });
  });
  return toMs - (times[lastBlocked + 1] ?? toMs);
}

/** Returns true if a machine with a current copy is up, and reaches a majority of the voters. */
function hasQuorumAndCopy({ voters, current }: Placement, outages: readonly Outage[]): boolean {
  const reaches = (from: string, to: string): boolean =>
    !outages.some(({ machine, peer = machine }) =>
      [machine, peer].every((one) => one === from || one === to),
    );
  return current.some((copy) => 2 * voters.filter((voter) => reaches(copy, voter)).length > voters.length);
}
