/**
 * Decides whether other replicas, the rivals, can take all the room that one replica could use. Each cohort places
 * its replicas by itself, so the answer must hold for every order and every choice of machines.
 *
 * The problem is bin covering, which is NP-hard. Two bounds settle most cases, and a search of limited length settles
 * small ones. An undecided case counts as one in which the replica may find no room.
 */

/** An amount for each of the same list of limited things, such as memory or replica slots. */
export type Amounts = readonly number[];

export interface Rival {
  readonly uses: Amounts;
  /** The rival keeps the replica off a machine, whatever room is left. */
  readonly conflicts: boolean;
  /** By the index of the machine, whether the rival could start there. */
  readonly reaches: readonly boolean[];
}

/** For each kind of amount, the sums of the largest 1, 2, 3... rivals. */
export type RivalSums = readonly (readonly number[])[];

const searchStepsMax = 10_000;

const isFull = (left: Amounts): boolean => left.some((amount) => amount < 0);

export function sumsOf(rivals: readonly Amounts[]): RivalSums {
  return (rivals[0] ?? []).map((_, kind) => {
    let sum = 0;
    return rivals
      .map((uses) => uses[kind] ?? 0)
      .toSorted((a, b) => b - a)
      .map((amount) => (sum += amount));
  });
}

/**
 * Returns true if the rivals are too few or too small to fill all machines. `spares` has, for each machine, the
 * amounts that are left beside the replica. The rivals must not conflict with the replica.
 */
export function surelyLeavesRoom(spares: Iterable<Amounts>, sums: RivalSums): boolean {
  const scarce = new Set<number>();
  let [count, share] = [0, 0];
  for (const spare of spares) {
    if (isFull(spare)) continue;
    let [leastCount, leastShare] = [Infinity, Infinity];
    for (const [kind, largest] of sums.entries()) {
      const [left = Infinity, total = 0] = [spare[kind], largest.at(-1)];
      if (total <= left) continue;
      scarce.add(kind);
      leastCount = Math.min(leastCount, largest.findIndex((sum) => sum > left) + 1);
      leastShare = Math.min(leastShare, left / total);
    }
    count += leastCount;
    share += leastShare;
    if (count > (sums[0]?.length ?? 0)) return true;
  }
  // The shares of each kind add up to at most 1.
  return share > scarce.size;
}

/** Returns false only if one of the machines keeps room for the replica, wherever the rivals start. */
export function mayCrowdOut(spares: readonly Amounts[], all: readonly Rival[]): boolean {
  const isScarce = (kind: number): boolean => {
    const total = all.reduce((sum, { uses }) => sum + (uses[kind] ?? 0), 0);
    return spares.some((spare) => total > (spare[kind] ?? Infinity));
  };
  const scarce = (spares[0] ?? []).map((_, kind) => isScarce(kind));
  const rivals = all.filter(
    ({ uses, conflicts, reaches }) =>
      reaches.includes(true) && (conflicts || uses.some((amount, kind) => amount > 0 && scarce[kind])),
  );
  const hasConflicts = rivals.some(({ conflicts }) => conflicts);
  if (!hasConflicts && surelyLeavesRoom(spares, sumsOf(rivals.map(({ uses }) => uses)))) return false;
  return findsCover(spares, rivals);
}

function findsCover(spares: readonly Amounts[], rivals: readonly Rival[]): boolean {
  let steps = 0;
  const after = (left: Amounts, { uses, conflicts }: Rival): Amounts =>
    conflicts ? [-1] : left.map((amount, kind) => amount - (uses[kind] ?? 0));
  const usableAt = (machine: number, unused: readonly Rival[]): readonly Rival[] =>
    unused.filter(({ reaches }) => reaches[machine]);

  /** Tries to fill `machine` from `choices`, and then the later machines from the rest of `unused`. */
  const fill = (
    machine: number,
    left: Amounts,
    choices: readonly Rival[],
    unused: readonly Rival[],
  ): boolean => {
    if (isFull(left)) {
      const next = spares[machine + 1];
      return next === undefined || fill(machine + 1, next, usableAt(machine + 1, unused), unused);
    }
    for (const [at, rival] of choices.entries()) {
      steps += unused.length;
      if (steps > searchStepsMax) return true;
      if (!isFull(choices.slice(at).reduce(after, left))) return false;
      const others = unused.filter((other) => other !== rival);
      if (fill(machine, after(left, rival), choices.slice(at + 1), others)) return true;
    }
    return false;
  };

  const canFillEach = spares.every((spare, machine) =>
    isFull(usableAt(machine, rivals).reduce(after, spare)),
  );
  return canFillEach && fill(-1, [-1], [], rivals);
}
