/** Problems that a program reports about itself through its API socket. docs/guides/programs.md is the manual. */

export interface ProgramProblem {
  /**
   * The id is stable while the problem lasts. If several replicas report the same id, they count as one
   * problem.
   */
  readonly id: string;
  readonly message: string;
  /** The action that a user can take to fix the problem. */
  readonly next?: string;
}

export interface ReportedProblem extends ProgramProblem {
  /** Wall clock of the replica's node when the id was first reported, in milliseconds since 1970. */
  readonly sinceMs: number;
}

/** All problems that one replica currently reports. */
export interface ProblemReport {
  readonly problems: readonly ProgramProblem[];
  /** The list expires after this time unless it is reported again. */
  readonly ttlMs: number;
}

export interface ProblemReceipt {
  /** Always true. The field remains because it is part of the released API. */
  readonly isShown: boolean;
}

/** Lengths are in UTF-16 units. */
export const problemLimits = { count: 16, id: 128, message: 500, next: 300 } as const;
export const problemTtlMs = { min: 5_000, default: 60_000, max: 86_400_000 } as const;

export type ReportedSymptom = ReportedProblem & {
  readonly kind: "reported";
  /** The replicas that report this id. */
  readonly replicas: readonly number[];
};

/** Compares ids and texts, in order. */
export function areSameProblems(
  one: readonly ProgramProblem[] = [],
  other: readonly ProgramProblem[] = [],
): boolean {
  return (
    one.length === other.length &&
    one.every(({ id, message, next }, at) => {
      const same = other[at];
      return id === same?.id && message === same.message && next === same.next;
    })
  );
}
