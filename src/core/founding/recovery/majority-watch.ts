/**
 * Notices when most voters of a cohort are dead, and says when this node is to found the deployment anew from what is left.
 *
 * A1  Only dead voters count, never suspects, and only when those that are left are no majority.
 * A2  A death counts when this life of the agent has seen it. Who boots first after a power cut sees nobody, and waits for minutes.
 * A3  Nothing happens before the last of the deaths is as old as the fleet is told to wait.
 * A4  Members of the cohort come before its guardians, each in its turn: the first is mostly done before the next one begins.
 */
import type { DeploymentId, GroupId, NodeId } from "../../../model/ids.ts";
import type { Instant, Machine } from "../../machine.ts";

/** A cohort of which this node has something: its log, or as a guardian what was declared. */
export interface WatchedCohort {
  readonly deployment: DeploymentId;
  readonly group: GroupId;
  /** The voters; in a joint configuration, the new and the old ones. Raft needs a majority of each set. */
  readonly voterSets: readonly (readonly NodeId[])[];
  /** Who could found it anew as well as this node, in their turn, this node included. */
  readonly heirs: readonly NodeId[];
  readonly isMember: boolean;
}

export type MajorityInput =
  | {
      readonly kind: "fleet";
      readonly alive: readonly NodeId[];
      readonly dead: readonly NodeId[];
      /** All of which this node has something, and some voter of which is dead. */
      readonly cohorts: readonly WatchedCohort[];
    }
  /** The attempt is over; what was founded comes with another group. */
  | { readonly kind: "tried"; readonly group: GroupId }
  | { readonly kind: "timeout" };

export interface FoundAnewEffect {
  readonly kind: "found-anew";
  readonly deployment: DeploymentId;
  readonly group: GroupId;
}

export interface MajorityOptions {
  /** So long the deaths have to be ago. */
  readonly waitMs: number;
  /** So long after its start a node takes those for dead that it has never met. */
  readonly unseenMs: number;
  /** Between the turns of two nodes. */
  readonly turnMs: number;
  /** After an attempt in vain. */
  readonly retryMs: number;
}

export const majorityDefaults: Omit<MajorityOptions, "waitMs"> = {
  unseenMs: 300_000,
  turnMs: 1_000,
  retryMs: 3_000,
};

interface Due {
  readonly cohort: WatchedCohort;
  at: Instant;
  isTrying: boolean;
}

export class MajorityWatch implements Machine<MajorityInput, FoundAnewEffect> {
  readonly #self: NodeId;
  readonly #options: MajorityOptions;
  readonly #startedAt: Instant;
  readonly #met = new Set<NodeId>();
  readonly #diedAt = new Map<NodeId, Instant>();
  readonly #due = new Map<GroupId, Due>();
  #dead: ReadonlySet<NodeId> = new Set();

  constructor(self: NodeId, options: MajorityOptions, now: Instant) {
    this.#self = self;
    this.#options = options;
    this.#startedAt = now;
  }

  step(input: MajorityInput, now: Instant): readonly FoundAnewEffect[] {
    if (input.kind === "fleet") this.#look(input, now);
    else if (input.kind === "tried") {
      const due = this.#due.get(input.group);
      if (due !== undefined) Object.assign(due, { isTrying: false, at: now + this.#options.retryMs });
    }
    const effects: FoundAnewEffect[] = [];
    for (const due of this.#due.values()) {
      if (due.isTrying || due.at > now) continue;
      due.isTrying = true;
      const { deployment, group } = due.cohort;
      effects.push({ kind: "found-anew", deployment, group });
    }
    return effects;
  }

  deadline(): Instant | undefined {
    const waiting = [...this.#due.values()].filter(({ isTrying }) => !isTrying).map(({ at }) => at);
    return waiting.length === 0 ? undefined : Math.min(...waiting);
  }

  #look({ alive, dead, cohorts }: Extract<MajorityInput, { readonly kind: "fleet" }>, now: Instant): void {
    for (const node of alive) {
      this.#met.add(node);
      this.#diedAt.delete(node);
    }
    this.#dead = new Set(dead);
    for (const node of dead) if (!this.#diedAt.has(node)) this.#diedAt.set(node, this.#diedFor(node, now));
    const lost = new Set<GroupId>();
    for (const cohort of cohorts) {
      const at = this.#dueAt(cohort);
      if (at === undefined) continue;
      lost.add(cohort.group);
      const known = this.#due.get(cohort.group);
      const isTrying = known?.isTrying ?? false;
      // One that was tried in vain is tried again in its time.
      this.#due.set(cohort.group, { cohort, at: Math.max(at, known?.at ?? at), isTrying });
    }
    for (const group of this.#due.keys()) if (!lost.has(group)) this.#due.delete(group);
  }

  #diedFor(node: NodeId, now: Instant): Instant {
    // A2
    return this.#met.has(node) ? now : Math.max(now, this.#startedAt + this.#options.unseenMs);
  }

  /** When this node is to act; undefined as long as the cohort can help itself. */
  #dueAt({ voterSets, heirs, isMember }: WatchedCohort): Instant | undefined {
    const lostAt = voterSets.flatMap((voters) => this.#majorityLostAt(voters) ?? []);
    if (lostAt.length === 0) return undefined;
    const turn = Math.max(0, heirs.indexOf(this.#self)) + (isMember ? 0 : 1);
    return Math.min(...lostAt) + this.#options.waitMs + turn * this.#options.turnMs;
  }

  #majorityLostAt(voters: readonly NodeId[]): Instant | undefined {
    const deaths = voters
      .filter((node) => this.#dead.has(node))
      .map((node) => this.#diedAt.get(node) ?? Infinity)
      .toSorted((a, b) => a - b);
    // A1: with so many gone the others are no majority.
    return deaths[Math.ceil(voters.length / 2) - 1];
  }
}
