/**
 * The promise table of one node: the replicas that the node has committed to run. Handles admission, release
 * and removal of promises, and tracks which cohort receives each promise's status reports.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { compareRanks } from "../../../model/cohort/cohort-record.ts";
import type { GroupId, PromiseId } from "../../../model/ids.ts";
import { runsOnce, type CohortRef, type PromiseTerms } from "../../../model/cohort/promise.ts";
import { withSnapshotMemory } from "../containers/warm-start.ts";
import type { Instant } from "../../machine.ts";
import type { Effects } from "../effects.ts";
import {
  updateEntry,
  createInstance,
  entryOf,
  runIdOf,
  setMessage,
  setPartMessage,
  type Instance,
} from "./instance.ts";
import { sameCohort, type HeldPromise, type HoldReason, type SupervisorInput } from "../protocol.ts";
import type { PromiseEntry, PromiseTableRecord, Tombstone } from "./records.ts";
import type { SupervisorOptions } from "../options.ts";
import { initialLease } from "./lease.ts";
import { freshEntries } from "../containers/part.ts";
import { noteReported, resend, stoppedReport } from "./report.ts";
import { Tombstones } from "./tombstones.ts";
import { canOverlap, portNeedsOf, requestOf } from "../../../model/deployment/template.ts";
import { withEmbeddedConfigs } from "../../../model/storage/config.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { withOwnConfigs } from "../../../model/storage/own-config.ts";
import { withCurrentSets } from "../../../model/storage/config-set.ts";

export class PromiseTable {
  readonly #options: SupervisorOptions;
  /** In order of admission. */
  readonly #instances = new Map<PromiseId, Instance>();
  /** Promises of each slot, in order of admission. */
  readonly #slots = new Map<string, Set<PromiseId>>();
  /** The row of `summary` for each entry. Entries are immutable. */
  readonly #rows = new WeakMap<PromiseEntry, HeldPromise>();
  readonly #tombstones: Tombstones;
  /** Ids of all released promises that are still known, as table entries or as tombstones. */
  readonly #released = new Set<PromiseId>();
  /** The wall clock minus `now`, as of the last `setWallClock`. */
  #wallOffsetMs = 0;
  #nextOrder = 0;
  #isLeaving = false;
  #isHalting = false;
  readonly #holds = new Map<HoldReason, (terms: PromiseTerms) => boolean>();

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.#tombstones = new Tombstones(options);
  }

  get instances(): ReadonlyMap<PromiseId, Instance> {
    return this.#instances;
  }

  setWallClock(wallMs: number, now: Instant): void {
    this.#wallOffsetMs = wallMs - now;
  }

  /** Moves the stored starts of time limits with the clock, so that the next agent finds the same time left. */
  wallClockStepped(wallMs: number, now: Instant): void {
    const stepMs = Math.round(wallMs - this.wallMs(now));
    this.setWallClock(wallMs, now);
    for (const instance of this.#instances.values()) {
      const { startedMs } = instance.entry;
      if (startedMs === undefined) continue;
      updateEntry(instance, { startedMs: Math.max(0, startedMs + stepMs) });
      instance.isDirty = true;
    }
  }

  wallMs(now: Instant): number {
    return Math.round(this.#wallOffsetMs + now);
  }

  load(instances: readonly Instance[], tombstones: readonly Tombstone[], now: Instant): void {
    this.#tombstones.load(tombstones, now);
    for (const { promise } of tombstones) this.#released.add(promise);
    for (const instance of instances) {
      const { entry } = instance;
      this.#add(instance, now);
      updateEntry(instance, { seq: Math.max(entry.seq, this.#firstSeq(now)) });
      if (entry.desired === "released") this.#released.add(entry.terms.id);
      this.#nextOrder = Math.max(this.#nextOrder, entry.order + 1);
      resend(instance, now);
    }
  }

  /**
   * Returns the lowest sequence number for status reports after an agent restart: the Unix time in seconds,
   * which grows faster than reports are sent. With only the stored sequence numbers, a node with a
   * rolled-back disk would reuse numbers that the cohort has already seen, and the cohort would ignore the
   * node's reports.
   */
  #firstSeq(now: Instant): number {
    return Math.floor(this.wallMs(now) / 1_000);
  }

  /**
   * Raises the sequence numbers of all status reports and resends the reports, after a clone of this node has
   * reported under the same identity. Sequence numbers derive from the clock in seconds, so 60 is added in
   * case the clone's clock is ahead.
   */
  renumberReports(now: Instant): void {
    for (const instance of this.#instances.values()) {
      updateEntry(instance, { seq: Math.max(instance.entry.seq, this.#firstSeq(now)) + 60 });
      instance.isDirty = true;
      instance.needsVisit = true;
      resend(instance, now);
    }
  }

  admit(input: Extract<SupervisorInput, { readonly kind: "admit" }>, effects: Effects, now: Instant): void {
    const admitted: PromiseId[] = [];
    const refused: PromiseId[] = [];
    for (const terms of input.terms) {
      const known = this.#instances.get(terms.id);
      const isClosed = this.#isLeaving || this.#isHalting || this.#released.has(terms.id);
      // After a refusal, the leader would start the replica a second time.
      const mayHaveRun = known !== undefined && runsOnce(terms);
      if ((isClosed && !mayHaveRun) || isReusedId(known?.entry.terms, terms)) {
        refused.push(terms.id);
        continue;
      }
      admitted.push(terms.id);
      if (known !== undefined) {
        // The award is a duplicate. Write the entry again, so that the response to the duplicate is also sent
        // only after the promise is on disk.
        known.isDirty = true;
        known.needsVisit = true;
        continue;
      }
      const instance = createInstance({
        kind: "promise",
        terms,
        cohort: input.cohort,
        order: this.#nextOrder++,
        desired: "running",
        containers: freshEntries(terms.template),
        phase: "admitted",
        ready: false,
        seq: 1,
        sinceMs: this.wallMs(now),
        ...(terms.run !== undefined && { isUnstarted: true }),
      });
      for (const part of instance.parts) part.isAttemptFresh = true;
      noteReported(instance);
      instance.isDirty = true;
      // The response to the award counts as the first status report.
      instance.ackedSeq = 1;
      this.#add(instance, now);
      effects.event({ name: "admitted", promise: terms.id });
    }
    effects.afterPersist({ kind: "admission", admitted, refused });
  }

  release(
    promise: PromiseId,
    { reason, cohort }: { readonly reason: Cause; readonly cohort?: CohortRef },
    effects: Effects,
    now: Instant,
  ): void {
    const instance = this.#instances.get(promise);
    this.#released.add(promise);
    if (instance === undefined) {
      if (!this.#tombstones.has(promise))
        effects.record(this.#tombstones.add(promise, this.wallMs(now), now));
      if (cohort === undefined) return;
      const report = stoppedReport(promise, this.wallMs(now));
      effects.afterPersist({ kind: "report", report, cohort });
      return;
    }
    if (instance.entry.desired === "released") {
      // A repeated release means that the leader may have missed the `stopped` report.
      if (instance.entry.phase === "stopped") resend(instance, now);
      instance.needsVisit = true;
      return;
    }
    updateEntry(instance, { desired: "released", releaseReason: reason });
    setMessage(instance, undefined);
    instance.isDirty = true;
    instance.needsVisit = true;
    instance.retryAt = undefined;
    instance.networkFailures = 0;
    for (const part of instance.parts) {
      part.retryAt = undefined;
      part.stepFailures = 0;
      setPartMessage(instance, part, undefined);
      if (part.state.kind === "running" && !entryOf(instance, part).ready)
        effects.event({
          name: "run-failed",
          promise,
          container: part.name,
          containerId: runIdOf(instance, part),
        });
    }
    effects.event({ name: "releasing", promise, reason });
  }

  /** Releases all promises and refuses new ones, because the node is leaving the fleet. */
  releaseAll(reason: Cause, effects: Effects, now: Instant): void {
    this.#isLeaving = true;
    for (const { entry } of this.#instances.values()) {
      const { terms, cohort, desired } = entry;
      if (desired === "running") this.release(terms.id, { reason, cohort }, effects, now);
    }
  }

  halt(): void {
    this.#isHalting = true;
    for (const instance of this.#instances.values()) instance.needsVisit = true;
  }

  hold(reason: HoldReason, isHeld: (terms: PromiseTerms) => boolean): void {
    this.#holds.set(reason, isHeld);
    for (const instance of this.#instances.values()) instance.needsVisit = true;
  }

  isHeld(reason: HoldReason, { entry }: Instance): boolean {
    return this.#holds.get(reason)?.(entry.terms) === true;
  }

  /** Returns the reason why the instance must stop and unmount, if there is one. */
  haltCauseOf(instance: Instance): Cause | undefined {
    if (this.#isHalting) return causeText("machine-shutdown");
    if (this.isHeld("install", instance)) return causeText("stopped-for-restore");
    return this.isHeld("move", instance) ? causeText("stopped-for-move") : undefined;
  }

  /**
   * Returns the oldest promise of the same slot that has not stopped, if it was admitted before the given
   * instance.
   */
  blockerOf({ entry, slot }: Instance): PromiseId | undefined {
    for (const promise of this.#slots.get(slot) ?? []) {
      if (promise === entry.terms.id) return undefined;
      if (this.#instances.get(promise)?.entry.phase !== "stopped") return promise;
    }
    return undefined;
  }

  /**
   * Transfers to `cohort` the promises of the lineages that were merged into `cohort`. Raft terms are not
   * compared, because the terms of different lineages are unrelated.
   */
  #takeOver(cohort: CohortRef, now: Instant): void {
    for (const group of cohort.groupsBefore ?? [])
      for (const instance of this.ofGroup(group)) {
        const { terms, cohort: known } = instance.entry;
        if (compareRanks(cohort, known) < 0) continue;
        // Lower the promise's epoch to the cohort's epoch. With a higher epoch in the promise table, the node
        // would reject this cohort's awards as stale.
        const epoch = Math.min(terms.epoch, cohort.epoch);
        updateEntry(instance, { cohort, terms: { ...terms, group: cohort.group, epoch } });
        instance.isDirty = true;
        instance.needsVisit = true;
        resend(instance, now);
      }
  }

  changeCohort(cohort: CohortRef, now: Instant): void {
    this.#takeOver(cohort, now);
    for (const instance of this.ofGroup(cohort.group)) {
      const { cohort: known } = instance.entry;
      if (cohort.epoch < known.epoch || (cohort.epoch === known.epoch && isOutdated(cohort, known))) continue;
      // A reference without `asOf` may be an old copy, which must not open a port again.
      const next =
        cohort.asOf === undefined && known.exposure ? { ...cohort, exposure: known.exposure } : cohort;
      const isSame = sameCohort(next, known);
      updateEntry(instance, { cohort: next });
      if (isSame) continue;
      instance.isDirty = true;
      instance.needsVisit = true;
      resend(instance, now);
    }
  }

  /** Stores reloaded configs in the promise, so that containers that start later get the new contents. */
  reloaded({
    promise,
    copies,
    sets = {},
    ownConfigs,
    reloading,
  }: Extract<SupervisorInput, { readonly kind: "reloaded" }>): void {
    const instance = this.#instances.get(promise);
    if (instance === undefined) return;
    const { terms, reloading: _reloading, ...entry } = instance.entry;
    const template = withEmbeddedConfigs(terms.template, copies);
    instance.entry = {
      ...entry,
      terms: { ...terms, template: withCurrentSets(withOwnConfigs(template, ownConfigs), sets) },
      ...(reloading && { reloading }),
    };
    instance.isDirty = true;
  }

  withdraw({ promises, reason }: Extract<SupervisorInput, { readonly kind: "withdraw" }>): void {
    for (const [promise, instance] of this.#instances) {
      if (instance.entry.desired === "released" || promises?.includes(promise) === false) continue;
      instance.isWithdrawn = true;
      instance.needsVisit = true;
      setMessage(instance, reason);
    }
  }

  inquired({ group, isAnew }: Extract<SupervisorInput, { readonly kind: "inquired" }>, now: Instant): void {
    for (const instance of this.ofGroup(group)) {
      if (isAnew) {
        updateEntry(instance, { seq: instance.entry.seq + 1 });
        instance.isDirty = true;
      }
      resend(instance, now);
      instance.needsVisit = true;
    }
  }

  ofGroup(group: GroupId): readonly Instance[] {
    return [...this.#instances.values()].filter(({ entry }) => entry.terms.group === group);
  }

  ack(promise: PromiseId, seq: number): void {
    const instance = this.#instances.get(promise);
    if (instance === undefined || seq > instance.entry.seq) return;
    instance.ackedSeq = Math.max(instance.ackedSeq, seq);
    instance.awaitsLeader &&= false;
    instance.needsVisit = true;
  }

  /**
   * Replaces a stopped promise with a tombstone once the leader has acked the promise's final status report,
   * or after `forgetAfterMs`. If neither has happened, returns the time to check again.
   */
  forgetStopped(instance: Instance, effects: Effects, now: Instant): Instant | undefined {
    instance.forgetAt ??= now + this.#options.forgetAfterMs;
    const isAcked = instance.ackedSeq >= instance.entry.seq;
    if (!isAcked && now < instance.forgetAt) return instance.forgetAt;
    const promise = instance.entry.terms.id;
    this.#instances.delete(promise);
    this.#slots.get(instance.slot)?.delete(promise);
    if (this.#slots.get(instance.slot)?.size === 0) this.#slots.delete(instance.slot);
    instance.isDirty = false;
    effects.record(this.#tombstones.add(promise, this.wallMs(now), now));
    const { deployment } = instance.entry.terms;
    effects.event({ name: "forgotten", promise, deployment, endpointId: instance.endpointId, isAcked });
    return undefined;
  }

  /** Adds all changed and removed records of the promise table to `effects`. */
  collectChanges(effects: Effects, now: Instant): void {
    for (const instance of this.#instances.values()) {
      if (!instance.isDirty) continue;
      instance.isDirty = false;
      effects.record(instance.entry);
    }
    const removed = this.#tombstones.prune(now);
    for (const promise of removed) this.#released.delete(promise);
    effects.remove(removed);
  }

  #add(instance: Instance, now: Instant): void {
    const { id, guarantee } = instance.entry.terms;
    if (guarantee === "exclusive") instance.lease = initialLease(now);
    this.#instances.set(id, instance);
    const slot = this.#slots.get(instance.slot);
    if (slot === undefined) this.#slots.set(instance.slot, new Set([id]));
    else slot.add(id);
  }

  summary(): readonly HeldPromise[] {
    const held: HeldPromise[] = [];
    const snapshots = new Set<string>();
    for (const { entry } of this.#instances.values()) {
      if (entry.phase === "stopped") continue;
      const row = this.#rows.get(entry) ?? heldPromise(entry);
      this.#rows.set(entry, row);
      held.push(withSnapshotMemory(row, entry.terms, snapshots));
    }
    return held;
  }

  /**
   * The IDs of all released promises that are still known. The set is a live view that changes with the
   * promise table.
   */
  get released(): ReadonlySet<PromiseId> {
    return this.#released;
  }
}

/** Returns true if `cohort` is older than `known`, that is, has an earlier Raft term or an earlier `asOf`. */
export function isOutdated(cohort: CohortRef, known: CohortRef): boolean {
  return cohort.term < known.term || (cohort.asOf ?? Infinity) < (known.asOf ?? 0);
}

/** Splits stored records into entries and tombstones. */
export function splitRecords(records: readonly PromiseTableRecord[]): {
  readonly entries: readonly PromiseEntry[];
  readonly tombstones: readonly Tombstone[];
} {
  const entries: PromiseEntry[] = [];
  const tombstones: Tombstone[] = [];
  for (const record of records)
    if (record.kind === "promise") entries.push(record);
    else tombstones.push(record);
  return { entries, tombstones };
}

function heldPromise({ terms, cohort, desired }: PromiseEntry): HeldPromise {
  return {
    promise: terms.id,
    group: terms.group,
    deployment: terms.deployment,
    epoch: Math.max(terms.epoch, cohort.epoch),
    replica: terms.replica,
    holder: `${terms.namespace}/${terms.name}`,
    resources: requestOf(terms.template),
    ...omitUndefined({ place: cohort.place }),
    ...(canOverlap(terms.template) && cohort.hasBudget !== true ? {} : { isBound: true }),
    ...(desired === "released" ? { isGoing: true } : {}),
    ...portNeedsOf(terms.template),
  };
}

/**
 * Returns true if a known promise ID arrives for a different replica or template. This happens when a leader
 * whose disk was rolled back reuses IDs.
 */
function isReusedId(known: PromiseTerms | undefined, { replica, templateHash }: PromiseTerms): boolean {
  return known !== undefined && (known.replica !== replica || known.templateHash !== templateHash);
}
