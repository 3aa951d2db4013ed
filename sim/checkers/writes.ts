/** What users were told must be what the fleet remembers. */
import { charterWithDeclaration } from "../../src/core/cohort/charter.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import { compareCharters, declaredIn, type Charter } from "../../src/model/charter.ts";
import type { GroupId } from "../../src/model/ids.ts";
import { deploymentName } from "../../src/model/spec.ts";
import { Beginnings } from "./beginnings.ts";
import type { World } from "../world/world.ts";

/** A request as its user saw it. */
interface Write {
  readonly requestId: string;
  readonly name: string;
  readonly what: string;
  readonly sentAt: number;
  answeredAt?: number;
  /** Of an acknowledged one: where in which log. */
  index?: number;
  epoch?: number;
  group?: GroupId;
}

/** What a steward said to somebody who asked. */
interface Read {
  readonly group: GroupId;
  readonly epoch: number;
  readonly index: number;
  readonly askedAt: number;
}

/** The newest that was ever seen of a cohort, on any member. */
interface Seen {
  charter: Charter;
  state: CohortState;
  /** Index of each request that was answered with "done". */
  readonly requests: Map<string, number>;
  /** The version of the spec after it, where somebody looked just then. */
  readonly versions: Map<string, number>;
}

/**
 * X1  An acknowledged write stays in the log of its cohort, at the index that was told.
 * X2  Writes to one cohort are in the log in the order their users saw: one that was sent after another was
 *     acknowledged comes after it.
 * X3  A cohort is followed by another epoch only after a deletion.
 * X4  Of several cohorts founded at once on sides that could not see each other one lives on; while all
 *     guardians answer there is never more than one. None that begins when it
 *     could hear of another one wins over that.
 * X5  A steward's word is as new as everything that was acknowledged before it was asked. One that is cut off or paused
 *     does not know yet that it is none any more: only where there are neither is this asked.
 * X6  A cohort that was founded anew, or that others have yielded to, knows of all that was declared in these.
 *     A deleted cohort takes no further declarations (R5), and is an exception.
 */
export class WriteLedger {
  readonly #world: World;
  readonly #writes = new Map<string, Write>();
  readonly #seen = new Map<GroupId, Seen>();
  readonly #reads: Read[] = [];
  readonly #beginnings: Beginnings;
  readonly violations: string[] = [];
  /** Set once some guardian may have been cut off or late, so that a name could be founded twice. */
  canTie = false;

  constructor(world: World) {
    this.#world = world;
    this.#beginnings = new Beginnings(world);
  }

  sent(requestId: string, name: string, what: string): void {
    this.#writes.set(requestId, {
      requestId,
      name,
      what,
      sentAt: this.#world.clock.now(),
    });
  }

  acknowledged(requestId: string, answer: { readonly index: number; readonly epoch: number }): void {
    const write = this.#writes.get(requestId);
    if (write === undefined) return;
    write.answeredAt = this.#world.clock.now();
    write.index = answer.index;
    write.epoch = answer.epoch;
    this.observe();
  }

  read(read: Read): void {
    this.#reads.push(read);
  }

  /**
   * The cohort whose log has the write. A founding that lost to another one is repeated as a change of that one: the
   * index tells which counts.
   */
  #locate(write: Write): void {
    const { index, epoch } = write;
    const holders = [...this.#seen].filter(([, { requests }]) => requests.has(write.requestId));
    const atIndex = holders.filter(([, { requests }]) => requests.get(write.requestId) === index);
    // A cohort that has held against others since is of a later epoch.
    const told = atIndex.find(([, { state }]) => state.epoch === epoch) ?? atIndex[0];
    const group = (told ?? holders[0])?.[0];
    if (group !== undefined) write.group = group;
  }

  /** Looks at what every member holds; cheap when nothing has changed. */
  observe(): void {
    this.#beginnings.observe();
    for (const node of this.#world.live) {
      for (const { charter, state } of node.agent?.cohorts() ?? []) {
        if (state === undefined) continue;
        const seen = this.#seen.get(charter.group) ?? {
          charter,
          state,
          requests: new Map(),
          versions: new Map(),
        };
        this.#seen.set(charter.group, seen);
        if (seen.state.index >= state.index && seen.requests.size > 0) continue;
        seen.state = state;
        seen.charter = charter;
        for (const [id, answer] of state.requests) {
          if (!answer.ok) continue;
          const known = seen.requests.get(id);
          if (known !== undefined && known !== answer.value.index)
            this.violations.push(
              `X1: ${id} moved from ${known} to ${answer.value.index} in ${charter.group}`,
            );
          seen.requests.set(id, answer.value.index);
          if (answer.value.index === state.index) seen.versions.set(id, state.specVersion);
        }
      }
    }
  }

  /** The cohort of a deployment that lives; undefined when there is none. */
  living(name: string): CohortState | undefined {
    const led: { readonly charter: Charter; readonly state: CohortState }[] = [];
    for (const node of this.#world.live)
      for (const { charter, state, isSteward } of node.agent?.cohorts() ?? [])
        if (isSteward && state?.spec.name === name && state.status === "active") led.push({ charter, state });
    led.sort((a, b) => compareCharters(b.charter, a.charter));
    return led[0]?.state;
  }

  /** Cohorts of a deployment that members still take for alive, deposed ones included. */
  lineages(name: string): ReadonlySet<GroupId> {
    const groups = new Set<GroupId>();
    for (const node of this.#world.live)
      for (const { id, state, steward } of node.agent?.cohorts() ?? [])
        if (steward !== undefined && state?.spec.name === name && state.status === "active") groups.add(id);
    return groups;
  }

  /** To be asked after convergence. */
  judge(names: readonly string[]): void {
    this.observe();
    for (const name of names) this.#judge(name);
  }

  #judge(name: string): void {
    const acknowledged = [...this.#writes.values()].filter(
      (write) => write.name === name && write.answeredAt !== undefined,
    );
    for (const write of acknowledged) this.#locate(write);
    const living = this.living(name);
    const last = living ?? this.#lastOf(acknowledged);
    for (const write of acknowledged) {
      this.#judgeOne(write, living);
      if (last !== undefined) this.#judgeSuccession(write, last);
    }
    this.#judgeOrder(acknowledged);
    this.#judgeReads(acknowledged);
    if (living === undefined && acknowledged.length > 0) this.#judgeDeletion(name, acknowledged);
  }

  #judgeOne(write: Write, living: CohortState | undefined): void {
    const { requestId, group, index = 0, epoch = 0 } = write;
    const told = `${requestId} (${write.what}), acknowledged at ${write.answeredAt?.toFixed(0)} ms,`;
    if (group === undefined) {
      // Deposed before anybody looked: only a founding that met another one at once ends so.
      const isTie = (living === undefined || living.epoch >= epoch) && index === 1;
      if (!isTie || !this.canTie) this.violations.push(`X1: ${told} is in no log`);
      return;
    }
    const at =
      living?.group === group ? indexIn(living, requestId) : this.#seen.get(group)?.requests.get(requestId);
    if (at !== index) this.violations.push(`X1: ${told} was to be at ${index} and is at ${at ?? "no index"}`);
  }

  /** The cohort that had the last word, of those that users heard of; it may be deleted by now. */
  #lastOf(acknowledged: readonly Write[]): CohortState | undefined {
    const told = acknowledged.flatMap(({ group }) =>
      group === undefined ? [] : (this.#seen.get(group) ?? []),
    );
    // Not by what a member was told when it joined: a cohort that holds against others is of a later epoch since.
    const charterOf = ({ state }: Seen): Charter => charterWithDeclaration(state);
    return told.toSorted((a, b) => compareCharters(charterOf(b), charterOf(a)))[0]?.state;
  }

  #judgeSuccession({ requestId, what, name, group, epoch = 0 }: Write, last: CohortState): void {
    if (group === undefined || last.group === group) return;
    const told = `${requestId} (${what}) was acknowledged by ${group} and`;
    const known = this.#knownOf(last, group);
    if (known !== undefined) {
      const version = this.#seen.get(group)?.versions.get(requestId) ?? 0;
      // Who alone had it may be gone for good.
      const isLost = this.#world.nodes.some(({ isGone }) => isGone);
      if (version > known && !isLost && !this.#isVoidedByDeletion(group, last))
        this.violations.push(
          `X6: ${told} lost to ${last.group}, which knows ${known} of ${version} versions`,
        );
      return;
    }
    if (last.epoch > epoch) {
      if (!this.#mayBeDeleted(name, group))
        this.violations.push(`X3: ${told} lost to ${last.group} without a deletion`);
    } else if (!this.canTie || this.#beginnings.couldHear(last.group, group)) {
      this.violations.push(`X4: ${told} lost to ${last.group}, founded at the same time`);
    }
  }

  /** The winning cohort is deleted. The losing one is deleted too, or an agent has warned of its change. */
  #isVoidedByDeletion(group: GroupId, last: CohortState): boolean {
    if (last.status === "active") return false;
    const isDeletedToo = this.#seen.get(group)?.state.status !== "active";
    return isDeletedToo || this.#world.deletedElsewhere.has(deploymentName(last.spec));
  }

  /** Also by way of lineages that this one had yielded to before they yielded themselves. */
  #knownOf(last: CohortState, group: GroupId): number | undefined {
    const states = new Set([last]);
    for (const { relations } of states)
      for (const one of relations?.met ?? []) states.add(this.#seen.get(one.group)?.state ?? last);
    const known = [...states].flatMap((state) => knownOf(state, group) ?? []);
    return known.length === 0 ? undefined : Math.max(...known);
  }

  #judgeOrder(acknowledged: readonly Write[]): void {
    for (const first of acknowledged)
      for (const second of acknowledged) {
        if (first.group === undefined || first.group !== second.group) continue;
        const isLater = (first.answeredAt ?? Infinity) < second.sentAt;
        if (isLater && (first.index ?? 0) >= (second.index ?? 0))
          this.violations.push(
            `X2: ${second.requestId} at ${second.index} was sent after ${first.requestId} at ${first.index} was acknowledged`,
          );
      }
  }

  #judgeReads(acknowledged: readonly Write[]): void {
    for (const { requestId, group, epoch, index = 0, answeredAt = Infinity } of acknowledged) {
      // Who is told late hears the index in the lineage from which this one was founded anew.
      const stale = this.#reads.find(
        (read) =>
          read.group === group && read.epoch === epoch && read.askedAt >= answeredAt && read.index < index,
      );
      if (stale !== undefined)
        this.violations.push(
          `X5: ${requestId} is at ${index}, and a steward asked after that knew ${stale.index} entries`,
        );
    }
  }

  /** Nothing lives although something was declared: some deletion must have been asked for after it. */
  #judgeDeletion(name: string, acknowledged: readonly Write[]): void {
    // A founding that failed may have been seen, too: nobody was told that it is there.
    const isTold = (group: GroupId): boolean => acknowledged.some((write) => write.group === group);
    const groups = [...this.#seen.values()].filter(
      ({ charter, state }) =>
        state.spec.name === name && (state.status !== "active" || isTold(charter.group)),
    );
    // Of one that was founded anew from what was deleted elsewhere nothing is left either.
    const declared = ({ state: { group, relations } }: Seen): number =>
      declaredIn({ group, ...(relations === undefined ? {} : { ancestry: relations }) });
    const newest = Math.max(...groups.map(declared));
    const isDeleted = groups.some((one) => declared(one) === newest && one.state.status !== "active");
    if (!isDeleted)
      this.violations.push(
        `X1: ${name} is gone and nobody deleted it (${acknowledged.map(({ requestId }) => requestId).join()})`,
      );
  }

  #mayBeDeleted(name: string, group: GroupId): boolean {
    if (this.#seen.get(group)?.state.status !== "active") return true;
    // The members that know of the deletion may never have been looked at again, or a lost lineage hid it.
    const wasAsked = [...this.#writes.values()].some((one) => one.name === name && one.what === "delete");
    return this.canTie && wasAsked;
  }
}

/** The newest version of the spec in another lineage that this one knows; undefined for a stranger. */
function knownOf({ relations }: CohortState, group: GroupId): number | undefined {
  const all = [...(relations?.line ?? []), ...(relations?.met ?? [])];
  // Of some it has met nothing but replicas.
  const known = all.filter((one) => one.group === group && one.specVersion > 0);
  return known.length === 0 ? undefined : Math.max(...known.map(({ specVersion }) => specVersion));
}

function indexIn(state: CohortState, requestId: string): number | undefined {
  const answer = state.requests.get(requestId);
  return answer?.ok === true ? answer.value.index : undefined;
}
