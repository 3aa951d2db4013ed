/**
 * What a node has of a lineage that is not the deployment's any more: its member goes, and what it knows and runs comes to the lineage that
 * holds. Which one that is the guardians' charters say, but in R4 and R7. Then the steward has its cohort hold.
 *
 * R1  Nothing that was declared is dropped before the steward of the lineage that holds has it in its log.
 * R2  What runs goes on until that steward says whether it is one of its replicas.
 * R4  A steward that has led all the while does not yield to what was founded anew from its cohort.
 * R7  A cohort does not yield to one that most voters of that have forgotten.
 */
import { branchOf, commonVersion, groupsBefore, isRelated } from "../../../model/ancestry.ts";
import {
  compareCharters,
  isDeposedBy,
  isDescendant,
  rankOfCharter,
  type Charter,
} from "../../../model/charter.ts";
import type { GroupId } from "../../../model/ids.ts";
import type { Ask, Desk } from "./desk.ts";
import type { FoundAnew } from "./found-anew.ts";
import type { Here, LineageChange, LineageState, Member } from "./protocol.ts";
import { isForgottenBy, isLedBy } from "./voter-words.ts";

export const lookAgainMs = 500;
/** What holds may have no steward until a machine is repaired. */
export const lookAgainMaxMs = 10_000;

/** One try of a group to yield. */
interface Round {
  readonly group: GroupId;
  readonly holding: Charter;
  readonly ask: Ask;
  /** Nothing of the group is left here to be seen to. */
  readonly over: () => void;
  readonly again: () => void;
}

export class Reunion {
  readonly #desk: Desk;
  readonly #foundAnew: FoundAnew;
  /** Groups that have yet to yield, and to whom. */
  readonly #yielding = new Map<GroupId, Charter>();

  constructor(desk: Desk, foundAnew: FoundAnew) {
    this.#desk = desk;
    this.#foundAnew = foundAnew;
  }

  /** The guardians have another charter than that of this group, which this node has something of. */
  meet(group: GroupId, holding: Charter): void {
    const known = this.#yielding.get(group);
    if (known === undefined || compareCharters(holding, known) > 0) this.#yielding.set(group, holding);
    if (known === undefined) this.#yield(group, lookAgainMs);
  }

  /** L4, R1: `next` hears whether the steward of the other half has taken what this one led. */
  rejoin(here: Here, holding: Charter, next: (isTaken: boolean) => void): void {
    const { group } = holding;
    const end = (isTaken: boolean): void => {
      if (!isTaken) this.#desk.emit({ kind: "stand", group, news: "holds" });
      next(isTaken);
    };
    this.#desk.emit({ kind: "stand", group, news: "yields" });
    const ask = this.#desk.about(group, () => end(false));
    this.#bring({ ask, holding }, here, (_now, isTaken) => end(isTaken));
  }

  #about(group: GroupId, failed: () => void): Ask {
    return this.#desk.about(group, (error) => {
      this.#desk.tell({ kind: "failed", at: "yielding", group, error });
      failed();
    });
  }

  #yield(group: GroupId, pauseMs: number): void {
    const holding = this.#yielding.get(group);
    if (holding === undefined) return;
    const over = (): void => void this.#yielding.delete(group);
    const again = (): void =>
      this.#desk.after(pauseMs, () => this.#yield(group, Math.min(2 * pauseMs, lookAgainMaxMs)));
    const askAny = this.#about(group, again);
    askAny({ kind: "look" }, (first) => {
      // What was found out about one member says nothing of another one.
      const ask: Ask = (question, next) =>
        askAny(question, (here, answer) =>
          here.member?.serial === first.member?.serial ? next(here, answer) : again(),
        );
      this.#begin({ group, holding, ask, over, again }, first);
    });
  }

  #begin(round: Round, here: Here): void {
    const { group, holding, ask, over, again } = round;
    const { member, promisees } = here;
    if (hasHeld(here, holding)) {
      this.#desk.emit({ kind: "stand", group, news: "holds" });
      return over();
    }
    if (member?.isCurrentSteward === true) {
      // R4
      if (isDescendant(holding, group)) return this.#hold(round, member);
      this.#desk.emit({ kind: "stand", group, news: "yields" });
    }
    const voters = member?.voters ?? promisees[0]?.voters ?? [];
    // Its steward decides.
    ask({ kind: "poll", cohort: { group, voters } }, (now, { words }) =>
      isLedBy(words) ? again() : this.#giveWay(round, now),
    );
  }

  #giveWay(round: Round, here: Here): void {
    const { group, holding, again } = round;
    // L1: while this node waits for an answer its cohort can be led, and hold.
    if (hasHeld(here, holding)) return again();
    if (!holding.deleted && isRelatedHere(group, here, holding))
      return this.#bring(round, here, (now, isTaken) => {
        if (hasHeld(now, holding)) again();
        else if (isTaken) this.#leave(round, now);
        else this.#doubt(round, now);
      });
    // R2, R5
    this.#desk.emit({ kind: "release", group, reason: "the deployment was deleted" });
    const state = here.member?.applied;
    if (state !== undefined && isDeclaredInVain(state, holding))
      this.#desk.tell({ kind: "declared-in-vain", spec: state.spec });
    this.#leave(round, here);
  }

  /** R1, R2 */
  #bring(
    { ask, holding }: Pick<Round, "ask" | "holding">,
    here: Here,
    next: (now: Here, isTaken: boolean) => void,
  ): void {
    const brought = versionIn(here);
    if (brought === undefined && !here.isRunning) return next(here, true);
    ask({ kind: "hand-over", to: holding }, (now, { reply }) => {
      if (reply === "forgotten") this.#foundAnew.forgotten(holding);
      // Meanwhile it may have been led, and have taken a change.
      const version = versionIn(now);
      next(now, reply === "taken" && (version === undefined || version === (brought ?? 0)));
    });
  }

  #leave({ group, holding, over, again }: Round, { member }: Here): void {
    if (member === undefined) return over();
    this.#desk.tell({ kind: "yielded", group, holding: holding.group });
    this.#about(group, again)({ kind: "drop" }, over);
  }

  /** R7: nobody has taken what this node's steward brought. */
  #doubt(round: Round, here: Here): void {
    const { holding, ask, again } = round;
    if (here.member?.isYielding !== true) return again();
    ask({ kind: "poll", cohort: holding }, (_now, { words }) =>
      isForgottenBy(words) ? this.#holdUnlessOvertaken(round) : again(),
    );
  }

  /** The other one may be forgotten because it has yielded itself: then the lineage that it has yielded to is met. */
  #holdUnlessOvertaken(round: Round): void {
    const { group, holding, ask, again } = round;
    ask({ kind: "look-up", deployment: holding.deployment }, ({ member }, { charter: living }) => {
      const isOvertaken =
        living !== undefined && living.group !== group && isDeposedBy(living, rankOfCharter(holding));
      if (isOvertaken) this.meet(group, living);
      if (isOvertaken || member === undefined) return again();
      this.#desk.emit({ kind: "stand", group, news: "holds" });
      this.#hold(round, member);
    });
  }

  /** A deletion is all that was declared elsewhere, or something was declared here as well. */
  #hold({ group, holding, ask, over, again }: Round, { applied, charter }: Member): void {
    if (holding.deleted && applied?.status !== "active") return over();
    const common = holding.ancestry?.line.find((one) => one.group === group)?.specVersion ?? 0;
    const isDeletedThere = holding.deleted && (applied?.specVersion ?? 0) <= common;
    this.#desk.tell({ kind: isDeletedThere ? "deleted-elsewhere" : "holds", charter, other: holding.group });
    // The other one may rank higher with a smaller epoch.
    const epoch = Math.max(holding.epoch, applied?.charter.epoch ?? 0);
    const change: LineageChange = isDeletedThere ? { kind: "delete" } : holdAfter(epoch);
    const requestId = `hold/${group.slice(-12)}/${holding.group.slice(-12)}/${holding.epoch}`;
    ask({ kind: "propose", requestId, change }, (_now, { isTaken }) => (isTaken ? over() : again()));
  }
}

/** A cohort with this state is the living one. */
export function holds(state: LineageState, other: Charter): boolean {
  return compareCharters(state.charter, other) > 0;
}

export function holdAfter(epoch: number): LineageChange {
  return { kind: "hold", epoch: epoch + 1 };
}

/** Meanwhile this one holds against the other: its epoch has risen. */
function hasHeld({ member, promisees }: Here, holding: Charter): boolean {
  if (member?.applied !== undefined) return holds(member.applied, holding);
  return !holding.deleted && promisees.some((promisee) => !isDeposedBy(holding, promisee));
}

function isRelatedHere(group: GroupId, { member, promisees: [own] }: Here, holding: Charter): boolean {
  const relations = member?.applied?.relations;
  const ancestry = relations ?? (own?.first === undefined ? undefined : { first: own.first, line: [] });
  const before = [...groupsBefore(relations), ...(own?.groupsBefore ?? [])];
  return isRelated({ group, ...(ancestry === undefined ? {} : { ancestry }) }, before, holding);
}

/** Of the spec, with what is about to be committed: its user may hear so yet. */
function versionIn({ member }: Here): number | undefined {
  const state = member?.newest ?? member?.applied;
  return state === undefined ? undefined : branchOf(state).specVersion;
}

/** What was declared here since the deletion has no history to stand in any more. */
function isDeclaredInVain(state: LineageState, { group, ancestry }: Charter): boolean {
  const theirs = { group, specVersion: Infinity, line: ancestry?.line ?? [] };
  return state.status === "active" && state.specVersion > commonVersion(branchOf(state), theirs);
}
