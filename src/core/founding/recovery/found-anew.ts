/**
 * Founds a deployment anew when most voters of its cohort are lost: from the newest that any living node has of it, or else from what its
 * guardians know to be declared. When that is due `MajorityWatch` says; who may not is here.
 *
 * A5  A node whose own link is down, or whose gateway is silent, founds nothing: it may be the one that is lost.
 * A6  Every living node has answered, also one that came up meanwhile. Who forgot what it had acknowledged has nothing to say.
 * A8  What may run only once is not founded anew, unless a person says so: a machine that is taken for dead may run it.
 * A9  Voters that have forgotten the cohort count as dead, when nobody leads it.
 * A10 During a change of voters, the loss of most old or most new voters counts, when no node leads.
 */
import { compareCharters, type Charter } from "../../../model/charter.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import type { Ask, Desk } from "./desk.ts";
import { lostVoters } from "./lost-voters.ts";
import { majorityDefaults, MajorityWatch, type MajorityInput, type WatchedCohort } from "./majority-watch.ts";
import type { Configuration, FleetInput, Left, RecoveryInput, RecoveryRefusal } from "./protocol.ts";
import { isLedBy } from "./voter-words.ts";

type Target = Pick<Charter, "deployment" | "group">;

interface Attempt extends Target {
  readonly ask: Ask;
  /** A9: nobody leads it, though most voters may be alive. */
  readonly isForgotten: boolean;
  readonly end: () => void;
}

/** Undefined when somebody has yet to say, or nobody has anything. */
type Gathered =
  | {
      readonly left: Left;
      readonly isExclusive: boolean;
      /** A10: `left.voters` come from this node's Raft configuration. These are all voters that could lead. */
      readonly candidates?: readonly NodeId[];
    }
  | undefined;

export class FoundAnew {
  readonly #desk: Desk;
  readonly #self: NodeId;
  /** Undefined where only a person has something founded anew. */
  readonly #watch: MajorityWatch | undefined;
  /** Cohorts of which an event has said why they wait: they are tried every few seconds. */
  readonly #told = new Set<GroupId>();
  /** Attempts under way by A9. */
  readonly #trying = new Set<GroupId>();
  #isLinked = true;

  constructor(
    desk: Desk,
    { self, recoverAfterMs: waitMs }: { readonly self: NodeId; readonly recoverAfterMs: number | undefined },
    now: Instant,
  ) {
    this.#desk = desk;
    this.#self = self;
    this.#watch =
      waitMs === undefined ? undefined : new MajorityWatch(self, { ...majorityDefaults, waitMs }, now);
  }

  deadline(): Instant | undefined {
    return this.#watch?.deadline();
  }

  tick(): void {
    this.#stepWatch({ kind: "timeout" });
  }

  fleetChanged(fleet: FleetInput): void {
    if (this.#watch === undefined) return;
    const cohorts = watchedCohorts(fleet);
    for (const told of this.#told) if (!cohorts.some(({ group }) => group === told)) this.#told.delete(told);
    this.#stepWatch({ kind: "fleet", alive: fleet.alive, dead: fleet.dead, cohorts });
  }

  /** Nobody leads the cohort: it is founded anew if so many voters have forgotten it that nobody can. */
  forgotten({ deployment, group }: Target): void {
    if (this.#watch === undefined || this.#trying.has(group)) return;
    this.#trying.add(group);
    this.#try({ deployment, group }, true, () => this.#trying.delete(group));
  }

  /** Because a person asks for it, who may know that the machines which are lost run nothing. */
  byWord({ request, charter, mayRunTwice }: Extract<RecoveryInput, { readonly kind: "recover" }>): void {
    const refuse = (refusal: RecoveryRefusal): void =>
      this.#desk.emit({ kind: "refuse", request, charter, refusal });
    const ask = this.#desk.about(charter.group, (error) => refuse({ kind: "failed", error }));
    const decide = (gathered: Gathered): void => {
      if (gathered === undefined) refuse({ kind: "unanswered" });
      // A8
      else if (gathered.isExclusive && !mayRunTwice) refuse({ kind: "exclusive" });
      else ask({ kind: "found-anew", left: gathered.left, request }, () => undefined);
    };
    ask({ kind: "poll", cohort: charter }, (_here, { words }) =>
      isLedBy(words) ? refuse({ kind: "led" }) : this.#gather(ask, charter, decide),
    );
  }

  #stepWatch(input: MajorityInput): void {
    for (const due of this.#watch?.step(input, this.#desk.now) ?? [])
      this.#try(due, false, () => this.#stepWatch({ kind: "tried", group: due.group }));
    // So that it is known before each attempt whether this machine is the one that is cut off.
    if (input.kind !== "timeout" && this.deadline() !== undefined)
      this.#desk.emit({ kind: "probe-gateways" });
  }

  #try({ deployment, group }: Target, isForgotten: boolean, end: () => void): void {
    const ask = this.#desk.about(group, (error) => {
      this.#desk.tell({ kind: "failed", at: "founding", group, error });
      end();
    });
    // A5
    ask({ kind: "check-link" }, (_here, { isLinked }) => {
      if (this.#isLinked && !isLinked) this.#desk.tell({ kind: "unlinked" });
      this.#isLinked = isLinked;
      if (isLinked) this.#lookUp({ deployment, group, ask, isForgotten, end });
      else end();
    });
  }

  #lookUp(attempt: Attempt): void {
    const { ask, deployment, group, end } = attempt;
    ask({ kind: "look-up", deployment }, ({ member }, { charter = member?.charter }) => {
      // Somebody was first, or it is deleted.
      if (charter === undefined || charter.deleted || charter.group !== group) return end();
      this.#gather(ask, charter, (gathered) => this.#judge(attempt, gathered));
    });
  }

  #judge(attempt: Attempt, gathered: Gathered): void {
    const { ask, group, isForgotten, end } = attempt;
    if (gathered === undefined) return end();
    const { left, candidates } = gathered;
    // Meanwhile they may be back.
    if (!hasLostMajority(left)) return end();
    // A9, and A2: without one that has forgotten, all are waited for.
    if (isForgotten && !left.remains.some(({ node }) => left.lost.includes(node))) return end();
    if (!isForgotten && candidates === undefined) return this.#found(attempt, gathered);
    // A9, A10: another member may have applied the end of the change, and lead.
    ask({ kind: "poll", cohort: { group, voters: candidates ?? left.voters } }, (_here, { words }) =>
      isLedBy(words) ? end() : this.#found(attempt, gathered),
    );
  }

  #found({ ask, end }: Attempt, { left, isExclusive }: NonNullable<Gathered>): void {
    const { charter } = left;
    // A8
    if (isExclusive) {
      this.#tellOnce("exclusive-waits", charter);
      return end();
    }
    ask({ kind: "found-anew", left, request: undefined }, (_here, { refusal }) => {
      if (refusal !== undefined) this.#desk.tell({ kind: "not-founded", charter, reason: refusal });
      end();
    });
  }

  /** The newest that is left, by term and index of the last entry, and which voters are lost. */
  #gather(ask: Ask, charter: Charter, next: (gathered: Gathered) => void): void {
    const { deployment, group, declaration } = charter;
    ask({ kind: "gather", deployment, voters: charter.voters }, (_here, { remains, silent, suspect }) => {
      // A6
      if (silent.length > 0) return next(undefined);
      const logs = new Map(remains.map(({ node, log }) => [node, log?.group === group ? log : undefined]));
      const [newest] = [...logs]
        .flatMap(([node, log]) => (log === undefined ? [] : [{ ...log, node }]))
        .toSorted((a, b) => b.term - a.term || b.index - a.index);
      const leftOf = (voters: readonly NodeId[]): Left => {
        const lost = lostVoters(voters, logs, (node) => suspect.includes(node));
        return { charter, newest, remains, voters, lost };
      };
      if (newest !== undefined)
        return ask({ kind: "read", charter, newest }, ({ member }, { known, isExclusive }) => {
          // A member that left the cohort, or lagged, does not know the later voters.
          const isOutdated = compareCharters(known, charter) < 0;
          const left = leftOf(isOutdated ? charter.voters : known.voters);
          // A10: the cohort's state names new voters only after Raft has changed them.
          const own = logs.get(this.#self);
          const hasNewest = !isOutdated && own?.term === newest.term && own.index === newest.index;
          const sets = member !== undefined && hasNewest ? voterSetsOf(member) : [];
          const blocking = hasLostMajority(left) ? undefined : sets.map(leftOf).find(hasLostMajority);
          if (blocking === undefined) return next({ left, isExclusive });
          next({ left: blocking, isExclusive, candidates: [...new Set([...left.voters, ...sets.flat()])] });
        });
      if (declaration !== undefined)
        return next({
          left: leftOf(charter.voters),
          isExclusive: declaration.spec.guarantee === "exclusive",
        });
      this.#tellOnce("nothing-left", charter);
      next(undefined);
    });
  }

  #tellOnce(kind: "exclusive-waits" | "nothing-left", charter: Charter): void {
    if (!this.#told.has(charter.group)) this.#desk.tell({ kind, charter });
    this.#told.add(charter.group);
  }
}

function hasLostMajority({ voters, lost }: Left): boolean {
  return lost.length >= voters.length / 2;
}

/** Returns the sets of voters of which Raft needs a majority each. A member without a snapshot has none. */
function voterSetsOf({ voters, votersOutgoing }: Configuration): readonly (readonly NodeId[])[] {
  return [voters, votersOutgoing].filter((set) => set.length > 0);
}

/** Those of which this node has something, and some voter is dead; with their heirs in the order of A4. */
function watchedCohorts({ alive, dead, members, guarded }: FleetInput): readonly WatchedCohort[] {
  const [living, lost] = [new Set(alive), new Set(dead)];
  const cohorts = new Map<GroupId, WatchedCohort>();
  for (const member of members) {
    const { deployment, group, learners } = member;
    const voterSets = voterSetsOf(member);
    const voters = [...new Set(voterSets.flat())];
    if (!voters.some((node) => lost.has(node))) continue;
    const heirs = [...voters.toSorted(), ...learners.toSorted()].filter((node) => living.has(node));
    cohorts.set(group, { deployment, group, voterSets, heirs, isMember: true });
  }
  for (const { charter, guardians } of guarded) {
    const { deployment, group, voters, deleted } = charter;
    if (deleted || cohorts.has(group) || !voters.some((node) => lost.has(node))) continue;
    const heirs = guardians.filter((node) => !voters.includes(node));
    cohorts.set(group, { deployment, group, voterSets: [voters], heirs, isMember: false });
  }
  return [...cohorts.values()];
}
