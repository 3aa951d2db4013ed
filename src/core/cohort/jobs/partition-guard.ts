/**
 * Keeps both sides of a network partition from starting the same work (rules J8 to J10 in
 * docs/internals/protocols/jobs.md). The membership protocol needs seconds to notice a partition, so the leader
 * polls the nodes before it logs a due time, an award or the loss of an attempt.
 */
import { bootstrapIndex } from "../../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../../model/ids.ts";
import { activeRuns } from "../../../model/jobs/job-state.ts";
import { minorityWaitMs, type RunWait } from "../../../model/jobs/run-wait.ts";
import type { Instant } from "../../machine.ts";
import { isKnownOff } from "../fleet.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import { usesLeases } from "../leader/leases.ts";
import type { OwnChange } from "../log/commands.ts";
import { hasHandedOver } from "./joined-runs.ts";
import { runOf } from "./runs.ts";

/** The timeout of a poll, and the pause after one that has failed. */
const pollMs = 1_000;
const polledMax = 16;
/** Time in which the other side's lineage appears, if a poll cannot reach every node. Covers two scans. */
const mergeMs = 30_000;

interface Poll {
  readonly id: number;
  readonly until: Instant;
  /** By node, whether it has a member of another lineage. Undefined until the node responds. */
  readonly responses: Map<NodeId, boolean | undefined>;
  readonly changes: readonly OwnChange[];
}

export class PartitionGuard {
  #poll: Poll | undefined;
  #nextId = 1;
  /** The changes for the next poll. */
  #queued: OwnChange[] = [];
  #failure: { readonly kind: "minority" | "merge"; readonly at: Instant } | undefined;
  #minoritySince: Instant | undefined;
  #rivalSince: Instant | undefined;
  #lastHeldInMinorityAt = -Infinity;
  /** The runs that a user has started on this side. */
  #ownRuns = new Set<number>();
  #isHolding = false;
  #wait: RunWait | undefined;
  #deadline: Instant | undefined;

  /** Whether the job may start only the runs for which `isOwnRun` is true. */
  get isHolding(): boolean {
    return this.#isHolding;
  }

  get wait(): RunWait | undefined {
    return this.#wait;
  }

  deadline(): Instant | undefined {
    return earlier(this.#deadline, this.#poll?.until);
  }

  record(request: number, node: NodeId, hasRival: boolean): void {
    if (this.#poll?.id === request) this.#poll.responses.set(node, hasRival);
  }

  /** Returns a step whose changes are proposed only after a successful poll, if `isGuarded` selects them. */
  guarding(step: LeaderStep, isGuarded: (change: OwnChange) => boolean): LeaderStep {
    // An exclusive job is never recovered while its lineage may have a quorum.
    if (usesLeases(step.state) || step.state.status !== "active") return step;
    return {
      ...step,
      isInFlight: (kind) =>
        step.isInFlight(kind) ||
        [...this.#queued, ...(this.#poll?.changes ?? [])].some((one) => one.kind === kind),
      propose: (change) => {
        if (!isGuarded(change)) return step.propose(change);
        this.#queued.push(change);
        this.#startPoll(step);
      },
    };
  }

  isOwnRun(number: number): boolean {
    return this.#ownRuns.has(number);
  }

  advance(step: LeaderStep): void {
    const { now, state, fleet } = step;
    const isListedMinority = fleet.isMinority === true || isWeakerSide(step, 0);
    this.#closePoll(step, isListedMinority);
    // A job that has something to start polls again after each pause.
    if (now > (this.#failure?.at ?? now) + 5 * pollMs) this.#failure = this.#rivalSince = undefined;
    const isMinority = isListedMinority || this.#failure?.kind === "minority";
    this.#minoritySince = isMinority ? (this.#minoritySince ?? now) : undefined;
    const isGuarded = !usesLeases(state) && state.status === "active";
    const endsAt = this.#minorityEndsAt(step);
    const isWaiting = isGuarded && isListedMinority && now < endsAt;
    // The step that ends the wait counts too.
    if (isWaiting || (this.#wait?.kind === "minority" && this.#failure === undefined && now < endsAt))
      this.#lastHeldInMinorityAt = now;
    const retryAt = (this.#failure?.at ?? -Infinity) + pollMs;
    this.#isHolding = isWaiting || now < retryAt;
    this.#deadline = now < retryAt ? retryAt : isWaiting && endsAt < Infinity ? endsAt : undefined;
    const kind = isWaiting ? "minority" : this.#failure?.kind;
    const end = kind === "minority" &&
      endsAt < Infinity && { untilMs: Math.round(step.wallMs + endsAt - now) };
    this.#wait = kind && { kind, ...end };
    this.#ownRuns = ownRuns(step, isMinority ? this.#ownRuns : new Set());
    this.#startPoll(step);
  }

  /** `tries: 1` asks for at most one start, so its wait has no end. */
  #minorityEndsAt({ state }: LeaderStep): Instant {
    return state.spec.job?.tries === 1 ? Infinity : (this.#minoritySince ?? Infinity) + minorityWaitMs;
  }

  #startPoll({ now, fleet, cohort, emit }: LeaderStep): void {
    if (this.#poll !== undefined || this.#queued.length === 0) return;
    const nodes = [...fleet.alive.keys()].slice(0, polledMax);
    const id = this.#nextId++;
    const responses = new Map(nodes.map((node) => [node, undefined]));
    this.#poll = { id, until: now + pollMs, responses, changes: this.#queued.splice(0) };
    for (const to of nodes) emit({ kind: "ask-rival", to, request: id, group: cohort.group });
  }

  #closePoll(step: LeaderStep, isListedMinority: boolean): void {
    const { now, fleet } = step;
    if (this.#poll === undefined) return;
    const { until, responses, changes } = this.#poll;
    const polled = [...responses.keys()].filter((node) => fleet.alive.has(node));
    const silent = polled.filter((node) => responses.get(node) === undefined).length;
    if (silent > 0 && now < until) return;
    this.#poll = undefined;
    const isMinority = isListedMinority || isWeakerSide(step, (silent * fleet.alive.size) / polled.length);
    const hasRival = [...responses.values()].includes(true);
    this.#rivalSince = hasRival ? (this.#rivalSince ?? now) : undefined;
    const isComplete = polled.length - silent >= fleet.alive.size + (fleet.reach?.missing ?? 0);
    const mayMerge = hasRival
      ? now < (this.#rivalSince ?? now) + minorityWaitMs
      : !isComplete && !isMinority && now < this.#lastHeldInMinorityAt + mergeMs;
    const kind = mayMerge ? "merge" : isMinority && now < this.#minorityEndsAt(step) ? "minority" : undefined;
    this.#failure = kind && { kind, at: now };
    if (kind === undefined) for (const change of changes) step.propose(change);
    else this.#queued = [];
  }
}

/**
 * Returns whether this side must wait, if `silent` of its live nodes are unreachable too. In an even split, the
 * lineage that has kept its quorum goes on.
 */
function isWeakerSide(step: LeaderStep, silent: number): boolean {
  const { reached = step.fleet.alive.size, missing = 0 } = step.fleet.reach ?? {};
  const lead = reached - missing - 2 * silent;
  return lead < 0 || (lead === 0 && mayHaveLivingAncestor(step));
}

/** Returns whether half of the voters of an earlier lineage are unreachable, and have never handed that lineage over. */
function mayHaveLivingAncestor({ state, fleet }: LeaderStep): boolean {
  return (state.relations?.line ?? []).some(({ group, voters = [] }) => {
    const unheard = voters.filter(
      (node) =>
        !fleet.alive.has(node) && !isKnownOff(fleet.dead.get(node)) && !hasHandedOver(state, node, group),
    );
    return 2 * unheard.length >= voters.length;
  });
}

/** Returns the active runs that are in `known`, or that a user's request has just queued in this lineage. */
function ownRuns(step: LeaderStep, known: ReadonlySet<number>): Set<number> {
  const { job, spec, history } = step.state;
  const isAsked = (number: number): boolean => {
    const run = job && runOf(job, number);
    if (run === undefined || run.cause === "schedule" || run.tries > 0) return false;
    // Both sides can inherit a run, and both can see a dependency become ready.
    if (!mayHaveLivingAncestor(step)) return run.cause === "asked" || spec.after === undefined;
    return history.some(({ actor, index }) => actor === "user" && index > bootstrapIndex);
  };
  const active = activeRuns(job).map(({ number }) => number);
  return new Set(active.filter((number) => known.has(number) || isAsked(number)));
}
