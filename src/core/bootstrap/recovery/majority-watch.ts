/**
 * Detects that most voters of a cohort are dead, and decides when this node starts to recover the deployment.
 *
 * - A1: Only dead voters count, never suspects, and only if the remaining voters are not a majority.
 * - A2: A death counts at once only if this agent has seen the node alive since starting. The first node to
 *   boot after a power outage sees no peers, and so waits for minutes.
 * - A3: Recovery starts only after the configured delay has passed since the death that broke the quorum.
 *   Neither A2 nor A3 applies to a node that is known to be off.
 * - A4: Nodes start one after another, Raft members before directory nodes, so that one node has usually
 *   finished before the next one starts.
 */
import type { DeploymentId, GroupId, NodeId } from "../../../model/ids.ts";
import { keepNewest } from "../../../model/keep-newest.ts";
import type { Instant, Machine } from "../../machine.ts";

/** A cohort for which this node has the log or, as a directory node, the spec. */
export interface WatchedCohort {
  readonly deployment: DeploymentId;
  readonly group: GroupId;
  /** The voters; in a joint configuration, the new and the old ones. Raft needs a majority of each set. */
  readonly voterSets: readonly (readonly NodeId[])[];
  /** The nodes that can recover the cohort, including this node, in the order in which they try. */
  readonly recoveryOrder: readonly NodeId[];
  readonly isMember: boolean;
}

export type MajorityInput =
  | {
      readonly kind: "fleet";
      readonly alive: readonly NodeId[];
      readonly dead: readonly NodeId[];
      readonly off?: readonly NodeId[];
      /** All cohorts that have state on this node and at least one dead voter. */
      readonly cohorts: readonly WatchedCohort[];
    }
  /** The recovery attempt has ended. After a success, the new cohort has a different group ID. */
  | { readonly kind: "tried"; readonly group: GroupId }
  | { readonly kind: "timeout" };

export interface RecoverEffect {
  readonly kind: "found-anew";
  readonly deployment: DeploymentId;
  readonly group: GroupId;
}

export interface MajorityOptions {
  /** Delay between the loss of the quorum and recovery. */
  readonly waitMs: number;
  /** Time after the agent's start from which a peer that was never seen alive counts as dead. */
  readonly unseenMs: number;
  /** Delay between the recovery attempts of two consecutive nodes in `recoveryOrder`. */
  readonly turnMs: number;
  /** Delay after a failed attempt. */
  readonly retryMs: number;
}

export const majorityDefaults: Omit<MajorityOptions, "waitMs"> = {
  unseenMs: 300_000,
  turnMs: 1_000,
  retryMs: 3_000,
};

/** The number of deaths that are remembered for nodes that are no longer listed as dead. */
const droppedDeathsMax = 256;

interface Due {
  readonly cohort: WatchedCohort;
  at: Instant;
  isTrying: boolean;
  /** Whether an attempt has ended since another node became known to be off. */
  wasTried: boolean;
}

export class MajorityWatch implements Machine<MajorityInput, RecoverEffect> {
  readonly #self: NodeId;
  readonly #options: MajorityOptions;
  readonly #startedAt: Instant;
  readonly #seenAlive = new Set<NodeId>();
  readonly #diedAt = new Map<NodeId, Instant>();
  readonly #due = new Map<GroupId, Due>();
  #dead: ReadonlySet<NodeId> = new Set();
  #off: ReadonlySet<NodeId> = new Set();

  constructor(self: NodeId, options: MajorityOptions, now: Instant) {
    this.#self = self;
    this.#options = options;
    this.#startedAt = now;
  }

  step(input: MajorityInput, now: Instant): readonly RecoverEffect[] {
    if (input.kind === "fleet") this.#updateFleet(input, now);
    else if (input.kind === "tried") {
      const due = this.#due.get(input.group);
      if (due !== undefined)
        Object.assign(due, { isTrying: false, wasTried: true, at: now + this.#options.retryMs });
    }
    const effects: RecoverEffect[] = [];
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

  /** Whether a cohort without a quorum still waits for an attempt to end. */
  get hasUntried(): boolean {
    return this.#due.values().some(({ wasTried }) => !wasTried);
  }

  #updateFleet(
    { alive, dead, off = [], cohorts }: Extract<MajorityInput, { readonly kind: "fleet" }>,
    now: Instant,
  ): void {
    for (const node of alive) {
      this.#seenAlive.add(node);
      this.#diedAt.delete(node);
    }
    this.#dead = new Set(dead);
    for (const node of dead) if (!this.#diedAt.has(node)) this.#diedAt.set(node, this.#diedFor(node, now));
    const newlyOff = off.filter((node) => !this.#off.has(node));
    this.#off = new Set(off);
    for (const node of newlyOff) this.#diedAt.set(node, now - this.#options.waitMs);
    // After `unseenMs`, every death counts at once.
    if (now >= this.#startedAt + this.#options.unseenMs) this.#seenAlive.clear();
    keepNewest(this.#diedAt, droppedDeathsMax, (node) => this.#dead.has(node));
    const lost = new Set<GroupId>();
    for (const cohort of cohorts) {
      const at = this.#dueAt(cohort);
      if (at === undefined) continue;
      lost.add(cohort.group);
      const known = this.#due.get(cohort.group);
      const isTrying = known?.isTrying ?? false;
      // Keep the retry time of a failed attempt, unless the attempt may now succeed.
      const kept = newlyOff.length > 0 ? undefined : known;
      this.#due.set(cohort.group, {
        cohort,
        at: Math.max(at, kept?.at ?? at),
        isTrying,
        wasTried: kept?.wasTried ?? false,
      });
    }
    for (const group of this.#due.keys()) if (!lost.has(group)) this.#due.delete(group);
  }

  #diedFor(node: NodeId, now: Instant): Instant {
    // A node that this agent run has never seen alive may still be booting, so it counts as dead only after
    // `unseenMs` (rule A2).
    return this.#seenAlive.has(node) ? now : Math.max(now, this.#startedAt + this.#options.unseenMs);
  }

  /** Returns the time at which this node starts recovery, or undefined while the cohort has a quorum. */
  #dueAt({ voterSets, recoveryOrder, isMember }: WatchedCohort): Instant | undefined {
    const lostAt = voterSets.flatMap((voters) => this.#majorityLostAt(voters) ?? []);
    if (lostAt.length === 0) return undefined;
    const turn = Math.max(0, recoveryOrder.indexOf(this.#self)) + (isMember ? 0 : 1);
    return Math.min(...lostAt) + this.#options.waitMs + turn * this.#options.turnMs;
  }

  #majorityLostAt(voters: readonly NodeId[]): Instant | undefined {
    const deaths = voters
      .filter((node) => this.#dead.has(node))
      .map((node) => this.#diedAt.get(node) ?? Infinity)
      .toSorted((a, b) => a - b);
    // A1: after this many deaths, the remaining voters are not a majority.
    return deaths[Math.ceil(voters.length / 2) - 1];
  }
}
