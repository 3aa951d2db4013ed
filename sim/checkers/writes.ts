/** Checks that the fleet keeps every write that it acknowledged. */
import { recordWithDeclaration } from "../../src/core/cohort/cohort-record.ts";
import type { CohortState } from "../../src/core/cohort/state.ts";
import { groupsBefore } from "../../src/model/cohort/ancestry.ts";
import {
  compareCohortRecords,
  creationEpochOf,
  firstOf,
  type CohortRecord,
} from "../../src/model/cohort/cohort-record.ts";
import { epochOf, type GroupId } from "../../src/model/ids.ts";
import type { CohortMember } from "../../src/node/cohorts/cohort-member.ts";
import { CohortCreations } from "./cohort-creations.ts";
import { ContentChecker } from "./contents.ts";
import { FailedWriteChecker } from "./failed-writes.ts";
import { LogReader } from "./logs.ts";
import type { World } from "../world/world.ts";
import { isExempt } from "./exemptions.ts";

/** A request as its user saw it. */
interface Write {
  readonly requestId: string;
  readonly name: string;
  readonly what: string;
  readonly sentAt: number;
  readonly marker: string | undefined;
  /** The response said that the deployment already was as requested. */
  isRedundant?: boolean;
  respondedAt?: number;
  /** For an acknowledged write: its position in the log. */
  index?: number;
  epoch?: number;
  group?: GroupId;
}

/** A leader's response to a read. */
interface Read {
  readonly group: GroupId;
  readonly epoch: number;
  readonly index: number;
  readonly requestedAt: number;
}

/** The latest state of a cohort that was observed on any member. */
interface Seen {
  record: CohortRecord;
  state: CohortState;
  /** The log index of each successful request, by request ID. */
  readonly requests: Map<string, number>;
}

/**
 * Records the users' writes and reads, and checks these invariants after the storm:
 * - X1: an acknowledged write stays in its cohort's log, at the reported index.
 * - X2: writes to a cohort are logged in real-time order. A write that was sent after another was
 *   acknowledged comes after it.
 * - X3: a cohort is succeeded by a new epoch only after a deletion.
 * - X4: if several cohorts are created concurrently across a partition, one survives. While all directory
 *   nodes respond, there is never more than one. A cohort never replaces one that it could have known of when
 *   it was created.
 * - X5: a read from the leader includes every write acknowledged before the read.
 *
 * `contents.ts` checks X6, and `failed-writes.ts` checks X7 and X8.
 */
export class WriteLedger {
  readonly #world: World;
  readonly #writes = new Map<string, Write>();
  readonly #seen = new Map<GroupId, Seen>();
  /** The cohort members at the last observation. */
  #members: readonly CohortMember[] = [];
  readonly #reads: Read[] = [];
  readonly #beginnings: CohortCreations;
  readonly #restored = new Set<string>();
  /** Violations by request ID. A storm knows only at its end which writes a restored disk has lost. */
  readonly #moved = new Map<string, string>();
  /** The requests in the first state of a cohort, and the names with a deletion, on any disk. */
  readonly #creations = new Set<string>();
  readonly #deleted = new Set<string>();
  readonly logs: LogReader;
  readonly contents: ContentChecker;
  readonly failedWrites: FailedWriteChecker;
  readonly violations: string[] = [];
  /**
   * Set once a directory node may have been partitioned or slow, so that a deployment could be created twice.
   */
  canTie = false;

  constructor(world: World) {
    this.#world = world;
    this.#beginnings = new CohortCreations(world);
    this.logs = new LogReader(world);
    this.logs.listen({
      begun: ({ requests }) => requests.keys().forEach((id) => this.#creations.add(id)),
      logged: ({ after }) => void (after.status !== "active" && this.#deleted.add(after.spec.name)),
    });
    this.contents = new ContentChecker(world, this.logs);
    this.failedWrites = new FailedWriteChecker(world, this.logs);
  }

  /** `marker` is the field `application` of a declaration, which must be unique. */
  sent(requestId: string, name: string, what: string, marker?: string): void {
    this.#writes.set(requestId, {
      requestId,
      name,
      what,
      marker,
      sentAt: this.#world.clock.now(),
    });
  }

  acknowledged(
    requestId: string,
    response: { readonly index: number; readonly epoch: number; readonly changed?: boolean },
  ): void {
    const write = this.#writes.get(requestId);
    if (write === undefined) return;
    write.respondedAt = this.#world.clock.now();
    write.index = response.index;
    write.epoch = response.epoch;
    write.isRedundant = response.changed === false && write.marker === undefined;
    this.observe();
  }

  /** Records that a restore may have lost a write to a deployment or a document, so that no intact disk has it. */
  markRestored(requestId: string): void {
    this.#restored.add(requestId);
  }

  /** Marks the writes to a deployment that were acknowledged at or after `since`. */
  markRestoredSince(deployment: string, since: number): void {
    for (const { requestId, name, respondedAt = since } of this.#writes.values())
      if (name === deployment && respondedAt >= since) this.markRestored(requestId);
  }

  mayBeLost(requestId: string): boolean {
    return isExempt("write lost in a restore", this.#restored.has(requestId));
  }

  read(read: Read): void {
    this.#reads.push(read);
  }

  /**
   * Sets `write.group` to the cohort whose log has the write. Two logs can have the same write: if two
   * cohorts are created concurrently, the loser's create request is retried as an update of the winner. The
   * acknowledged index shows which cohort responded.
   */
  #locate(write: Write): void {
    const { index, epoch } = write;
    // An abandoned attempt to create the cohort has the write too, but no later entries.
    const holders = [...this.#seen]
      .filter(([, { requests }]) => requests.has(write.requestId))
      .toSorted(([, a], [, b]) => b.state.index - a.state.index);
    const atIndex = holders.filter(([, { requests }]) => requests.get(write.requestId) === index);
    // A cohort's epoch rises when it wins a merge with another lineage, but its group keeps the first epoch.
    const matching =
      atIndex.find(([, { state }]) => state.epoch === epoch) ??
      atIndex.find(([group]) => epochOf(group) === epoch) ??
      atIndex[0];
    const group = (matching ?? holders[0])?.[0];
    if (group !== undefined) write.group = group;
  }

  /** Records the state of every cohort on every live node. Cheap if nothing has changed. */
  observe(): void {
    this.#beginnings.observe();
    const current = this.#world.live.flatMap(({ agent }) => agent?.cohorts() ?? []);
    // A member of a deleted cohort may apply a write and be dropped between two observations.
    const dropped = this.#members.filter(
      (member) => !current.includes(member) && member.state?.status !== "active",
    );
    this.#members = current;
    for (const { record, state } of [...current, ...dropped]) {
      if (state === undefined) continue;
      const seen = this.#seen.get(record.group) ?? {
        record,
        state,
        requests: new Map(),
      };
      this.#seen.set(record.group, seen);
      // After a restore, a deletion can have a lower index than the entries that were lost.
      const hasEnded = seen.state.status === "active" && state.status !== "active";
      if (seen.state.index >= state.index && seen.requests.size > 0 && !hasEnded) continue;
      seen.state = state;
      seen.record = record;
      for (const [id, response] of state.requests) {
        if (!response.ok) continue;
        const known = seen.requests.get(id);
        if (known !== undefined && known !== response.value.index)
          this.#moved.set(id, `X1: ${id} moved from ${known} to ${response.value.index} in ${record.group}`);
        seen.requests.set(id, response.value.index);
      }
    }
  }

  /** Returns whether a write that was acknowledged after `since` is in no observed log. */
  hasUnappliedWrite(since: number): boolean {
    const logs = [...this.#seen.values()];
    return [...this.#writes.values()].some(
      ({ requestId, respondedAt = since }) =>
        respondedAt > since && !logs.some(({ requests }) => requests.has(requestId)),
    );
  }

  /** Returns the state of a deployment's active cohort, or undefined if there is none. */
  activeCohort(name: string): CohortState | undefined {
    const leading: { readonly record: CohortRecord; readonly state: CohortState }[] = [];
    for (const node of this.#world.live)
      for (const { record, state, isLeader } of node.agent?.cohorts() ?? [])
        if (isLeader && state?.spec.name === name && state.status === "active")
          leading.push({ record, state });
    leading.sort((a, b) => compareCohortRecords(b.record, a.record));
    return leading[0]?.state;
  }

  /** Returns the cohorts of a deployment that some member still considers active, including deposed ones. */
  lineages(name: string): ReadonlySet<GroupId> {
    const groups = new Set<GroupId>();
    for (const node of this.#world.live)
      for (const { id, state, leader } of node.agent?.cohorts() ?? [])
        if (leader !== undefined && state?.spec.name === name && state.status === "active") groups.add(id);
    return groups;
  }

  /** Checks the invariants. Call it after convergence. */
  async checkFinal(names: readonly string[]): Promise<void> {
    for (const name of names) await this.contents.readEvents(name);
    this.observe();
    for (const [id, violation] of this.#moved) if (!this.mayBeLost(id)) this.violations.push(violation);
    for (const name of names) this.#checkFinal(name);
    this.violations.push(...this.failedWrites.violations);
  }

  #checkFinal(name: string): void {
    const acknowledged = [...this.#writes.values()].filter(
      (write) => write.name === name && write.respondedAt !== undefined && !this.mayBeLost(write.requestId),
    );
    for (const write of acknowledged) this.#locate(write);
    const activeCohort = this.activeCohort(name);
    const last = activeCohort ?? this.#lastOf(acknowledged);
    for (const write of acknowledged) {
      this.#checkWrite(write, activeCohort);
      if (last !== undefined) this.#checkSuccession(write, last);
      const loss = write.isRedundant === true ? undefined : this.contents.check(write, activeCohort);
      if (loss !== undefined) this.violations.push(loss);
    }
    this.#checkOrder(acknowledged);
    this.#checkReads(acknowledged);
    if (activeCohort === undefined && acknowledged.length > 0) this.#checkDeletion(name, acknowledged);
  }

  #checkWrite(write: Write, activeCohort: CohortState | undefined): void {
    const { requestId, group, index = 0, epoch = 0 } = write;
    const matching = `${requestId} (${write.what}), acknowledged at ${write.respondedAt?.toFixed(0)} ms,`;
    if (group === undefined) {
      // The loser of two concurrent creations can be deposed before it has a member, so only disks have shown it.
      const isTie = this.canTie && (activeCohort === undefined || activeCohort.epoch >= epoch) && index === 1;
      if (!isTie || !this.#creations.has(requestId)) this.violations.push(`X1: ${matching} is in no log`);
      return;
    }
    const at =
      activeCohort?.group === group
        ? indexIn(activeCohort, requestId)
        : this.#seen.get(group)?.requests.get(requestId);
    if (at !== index)
      this.violations.push(`X1: ${matching} should be at ${index} but is at ${at ?? "no index"}`);
  }

  /** Returns the highest-ranking cohort that acknowledged a write. The cohort may have been deleted since. */
  #lastOf(acknowledged: readonly Write[]): CohortState | undefined {
    const matching = acknowledged.flatMap(({ group }) =>
      group === undefined ? [] : (this.#seen.get(group) ?? []),
    );
    // Derive the cohort record from the current state. `Seen.record` dates from when the cohort member
    // joined, and is outdated if the cohort has since raised its epoch by winning a merge.
    const cohortRecordOf = ({ state }: Seen): CohortRecord => recordWithDeclaration(state);
    return matching.toSorted((a, b) => compareCohortRecords(cohortRecordOf(b), cohortRecordOf(a)))[0]?.state;
  }

  #checkSuccession({ requestId, what, name, group, epoch = 0 }: Write, last: CohortState): void {
    if (group === undefined || last.group === group) return;
    const matching = `${requestId} (${what}) was acknowledged by ${group} and`;
    // After a recovery or a merge, only the content counts (X6).
    if (this.#hasAbsorbed(last, group)) return;
    if (this.#isSuccessor(last, group, epoch)) {
      if (!this.#mayBeDeleted(name, group))
        this.violations.push(`X3: ${matching} lost to ${last.group} without a deletion`);
    } else if (!this.canTie || this.#beginnings.couldHaveKnown(last.group, group)) {
      this.violations.push(`X4: ${matching} lost to ${last.group}, created at the same time`);
    }
  }

  /**
   * Returns whether `last` comes after `group`, which acknowledged a write in `epoch`. The epochs of
   * their creations count too, because a recovery or a merge may have raised the epoch of either.
   */
  #isSuccessor(last: CohortState, group: GroupId, epoch: number): boolean {
    const loser = this.#seen.get(group)?.state;
    if (loser === undefined) return last.epoch > epoch;
    const [a, b] = [recordWithDeclaration(loser), recordWithDeclaration(last)];
    const isTie = firstOf(a).group !== firstOf(b).group && creationEpochOf(a) === creationEpochOf(b);
    return creationEpochOf(b) > creationEpochOf(a) || (last.epoch > epoch && !isTie);
  }

  /** Returns whether the cohort `last` was recovered from `group` or has merged it, directly or not. */
  #hasAbsorbed(last: CohortState, group: GroupId): boolean {
    const states = new Set([last]);
    for (const { relations } of states)
      for (const one of relations?.met ?? []) states.add(this.#seen.get(one.group)?.state ?? last);
    return states.values().some(({ relations }) => groupsBefore(relations).includes(group));
  }

  #checkOrder(acknowledged: readonly Write[]): void {
    for (const first of acknowledged)
      for (const second of acknowledged) {
        if (first.group === undefined || first.group !== second.group) continue;
        const isLater = (first.respondedAt ?? Infinity) < second.sentAt;
        if (isLater && (first.index ?? 0) >= (second.index ?? 0))
          this.violations.push(
            `X2: ${second.requestId} at ${second.index} was sent after ${first.requestId} at ${first.index} was acknowledged`,
          );
      }
  }

  #checkReads(acknowledged: readonly Write[]): void {
    for (const { requestId, group, epoch, index = 0, respondedAt = Infinity } of acknowledged) {
      // Compare epochs too, because an acknowledgement that arrives after a recovery carries a log index from
      // before the recovery.
      const stale = this.#reads.find(
        (read) =>
          read.group === group &&
          read.epoch === epoch &&
          read.requestedAt >= respondedAt &&
          read.index < index,
      );
      if (stale !== undefined)
        this.violations.push(
          `X5: ${requestId} is at ${index}, but a later read from the leader saw only ${stale.index} entries`,
        );
    }
  }

  /**
   * Checks a deployment that was declared but does not exist: a delete request must have followed the
   * declaration.
   */
  #checkDeletion(name: string, acknowledged: readonly Write[]): void {
    // Ignore cohorts from failed creations, which no user was told about.
    const isAcknowledged = (group: GroupId): boolean => acknowledged.some((write) => write.group === group);
    const groups = [...this.#seen.values()].filter(
      ({ record, state }) =>
        state.spec.name === name && (state.status !== "active" || isAcknowledged(record.group)),
    );
    // Group cohorts by the epoch at which a user created them, because deleting a lineage also deletes the
    // lineages that were recovered from that lineage.
    const declared = ({ state: { group, relations } }: Seen): number =>
      creationEpochOf({ group, ...(relations === undefined ? {} : { ancestry: relations }) });
    const newest = Math.max(...groups.map(declared));
    const latest = groups.filter((one) => declared(one) === newest);
    // An older cohort can win over a later creation, and then be deleted in its place (rule R5).
    const isLatest = (one: Seen): boolean =>
      latest.includes(one) || latest.some(({ state }) => this.#hasAbsorbed(one.state, state.group));
    const isDeleted = groups.some((one) => one.state.status !== "active" && isLatest(one));
    if (!isDeleted)
      this.violations.push(
        `X1: ${name} is gone without a delete request (${acknowledged.map(({ requestId }) => requestId).join()})`,
      );
  }

  #mayBeDeleted(name: string, group: GroupId): boolean {
    if (this.#seen.get(group)?.state.status !== "active") return true;
    // Across a partition, the deletion can be in the log of another cohort with that name.
    return this.canTie && this.#deleted.has(name);
  }
}

function indexIn(state: CohortState, requestId: string): number | undefined {
  const response = state.requests.get(requestId);
  return response?.ok === true ? response.value.index : undefined;
}
