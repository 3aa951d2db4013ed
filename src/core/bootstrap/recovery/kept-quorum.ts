/**
 * Decides whether a cohort had its quorum while another node recovered it. Such a cohort wins the merge even if it
 * has no leader at that moment (rule R4 in docs/internals/protocols/bootstrap.md).
 */
import type { Ancestor, CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../../model/ids.ts";
import { keepNewest } from "../../../model/keep-newest.ts";
import type { Instant } from "../../machine.ts";

/** A recovered cohort, as far as one of its ancestors needs to know it. */
export interface Descendant {
  /** The node that ran the recovery. */
  readonly founder: NodeId;
  readonly deleted: boolean;
  readonly ancestor: Ancestor;
}

/** Returns the cohort as each of its ancestors sees it. */
export function descendantsOf({
  founder,
  deleted,
  ancestry,
  declaration,
}: CohortRecord): readonly Descendant[] {
  return (ancestry?.line ?? []).map(({ isComplete, ...ancestor }) => {
    // Voters that were really off may have a change that was never committed, which must not replace a later one.
    const isUnchanged = !deleted && (declaration?.specVersion ?? 0) <= ancestor.specVersion;
    return { founder, deleted, ancestor: { ...ancestor, ...(isComplete && isUnchanged && { isComplete }) } };
  });
}

/** The knowledge of one member of the ancestor. */
export interface QuorumEvidence {
  readonly isCurrentLeader: boolean;
  /** The last contact with a leader, or as the leader with a follower. Starts as the member's creation time. */
  readonly ledAt: Instant;
  /** The newest spec version in the log. A follower or a restarted member may not know that it is committed. */
  readonly specVersion: number;
  readonly isExclusive: boolean;
  /** The last period in which this node considered the founder dead. */
  readonly absence: Absence | undefined;
  /** The last time that the founder read this member's log for a recovery. */
  readonly queriedAt: Instant | undefined;
}

export interface Absence {
  readonly from: Instant;
  /** Infinity while the node is dead. */
  readonly to: Instant;
}

/** A cohort that has just lost its quorum keeps its leader for less than this. */
const stepDownMs = 2_000;
/**
 * Time without a leader after which a member gives up. Covers a scan, and an election or a recovery. A recovery
 * waits until a stalled leader counts as dead, which takes 30 s.
 */
export const quorumMemoryMs = 60_000;
const absencesMax = 256;

export function hasKeptQuorum(
  { isCurrentLeader, ledAt, specVersion, isExclusive, absence, queriedAt = -Infinity }: QuorumEvidence,
  { deleted, ancestor }: Descendant,
  now: Instant,
): boolean {
  const isChanged = specVersion > ancestor.specVersion;
  // The deletion is the only change, so both lineages end (rule R5).
  if (deleted && !isChanged) return false;
  if (isCurrentLeader) return true;
  if (now - ledAt > quorumMemoryMs) return false;
  // This proof outlasts a restart. A user who recovers an exclusive deployment has given up such changes.
  if (isChanged && ancestor.isComplete === true && !isExclusive) return true;
  if (absence === undefined || queriedAt >= absence.from) return false;
  const ledWithoutFounderAt = Math.min(ledAt, absence.to);
  return ledWithoutFounderAt - absence.from >= stepDownMs && now - ledWithoutFounderAt <= quorumMemoryMs;
}

/** The last absence of each node that this agent run has seen die. */
export class Absences {
  readonly #absences = new Map<NodeId, Absence>();
  #up: ReadonlySet<NodeId> = new Set();

  /** `up` has the nodes that are alive or suspect. */
  update(up: readonly NodeId[], dead: readonly NodeId[], now: Instant): void {
    for (const node of up) {
      const absence = this.#absences.get(node);
      if (absence?.to === Infinity) this.#absences.set(node, { ...absence, to: now });
    }
    for (const node of dead.filter((one) => this.#up.has(one))) {
      this.#absences.delete(node);
      this.#absences.set(node, { from: now, to: Infinity });
    }
    keepNewest(this.#absences, absencesMax, () => false);
    this.#up = new Set(up);
  }

  of(node: NodeId): Absence | undefined {
    return this.#absences.get(node);
  }
}
