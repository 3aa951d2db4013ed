/**
 * State machine for the node that serves watch streams. The state machine combines the leaders' status
 * updates with directory lookups, and decides what to send to each watch client (`Reader`). The invariants
 * are in docs/internals/protocols/watch.md.
 */
import { deploymentOf, type DeploymentId, type DeploymentName, type NodeId } from "../../model/ids.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { watchBeatMs, type WatchKind } from "../../model/watch/stream.ts";
import type { Instant, Machine } from "../machine.ts";
import {
  watchTimes,
  type ReaderId,
  type SourceStage,
  type WatchEffect,
  type WatchInput,
} from "./protocol.ts";
import { Reader, type WatchState } from "./reader.ts";
import { WatchedDeployment } from "./watched-deployment.ts";

/** Maximum number of concurrent directory lookups. */
const lookupsMax = 32;
/**
 * Maximum number of directory lookups per heartbeat interval for deployment names that only a client has
 * mentioned. The limit is needed because a client can send any number of such names.
 */
const claimsMax = 256;

type Input<Kind> = Extract<WatchInput, { readonly kind: Kind }>;

export class WatchMachine implements Machine<WatchInput, WatchEffect> {
  readonly #readers = new Map<ReaderId, Reader>();
  readonly #subjects = new Map<DeploymentName, WatchedDeployment>();
  readonly #names = new Map<DeploymentId, DeploymentName>();
  readonly #open = new Set<DeploymentName>();
  readonly #sources = new Map<NodeId, { readonly stage: SourceStage; readonly since: Instant }>();
  #state: WatchState;
  #effects: WatchEffect[] = [];
  #hasCensus = false;
  #haveNamesChanged = false;
  #lookups = 0;
  #claims = 0;
  #sweepAt: Instant | undefined;
  #beatAt: Instant;
  readonly #isPartial: boolean;

  constructor(now: Instant, isPartial = false) {
    this.#isPartial = isPartial;
    this.#beatAt = now + watchBeatMs;
    const listed = { nodes: undefined, namespaces: undefined, usage: undefined };
    this.#state = { subjects: this.#subjects, open: this.#open, ...listed };
  }

  deployments(): readonly WatchedDeployment[] {
    return [...this.#subjects.values()];
  }

  get hasSyncedReader(): boolean {
    return [...this.#readers.values()].some(({ isSynced }) => isSynced);
  }

  deadline(): Instant | undefined {
    return this.#readers.size === 0 ? undefined : Math.min(this.#beatAt, this.#sweepAt ?? Infinity);
  }

  step(input: WatchInput, now: Instant): readonly WatchEffect[] {
    this.#effects = [];
    if (input.kind === "timeout") this.#sweep(now, input.wallMs);
    else if (input.kind === "ready" || input.kind === "excerpt") this.#serve(input, now);
    else {
      this.#apply(input, now);
      this.#sweepAt = Math.min(this.#sweepAt ?? Infinity, now + watchTimes.sweepMs);
    }
    return this.#effects;
  }

  #apply(input: Exclude<WatchInput, Input<"timeout" | "ready" | "excerpt">>, now: Instant): void {
    switch (input.kind) {
      case "open":
        return this.#addReader(new Reader(input.reader, input.wish, now), now);
      case "close":
        return this.#removeReader(input.reader);
      case "source":
        return this.#receiveSource(input, now);
      case "source-lost":
        this.#sources.delete(input.node);
        for (const name of this.#subjects.keys())
          this.#change(name, now, (subject) => subject.withdrawn(input.node, undefined, now));
        return;
      case "census":
        this.#hasCensus = true;
        for (const name of input.names)
          this.#change(name, now, (subject) => {
            subject.listed(now);
            return false;
          });
        return;
      case "found":
        this.#lookups -= 1;
        if (!this.#subjects.has(input.name)) return;
        return this.#change(input.name, now, (subject) => subject.found(input.finding, now));
      case "nodes":
        this.#state = { ...this.#state, nodes: input.listing };
        return;
      case "namespaces":
        this.#state = { ...this.#state, namespaces: input.listing };
        return;
      case "usage":
        this.#state = { ...this.#state, usage: input.usage };
        return;
    }
  }

  #addReader(reader: Reader, now: Instant): void {
    this.#readers.set(reader.id, reader);
    for (const name of reader.named) this.#change(name, now, () => false);
    for (const name of this.#subjects.keys()) reader.changed(name);
  }

  /**
   * Removes a watch client. Drops the state that no other client needs, because such state would no longer be
   * kept up to date.
   */
  #removeReader(reader: ReaderId): void {
    this.#readers.delete(reader);
    const others = [...this.#readers.values()];
    const isWanted = (kind: WatchKind): boolean => others.some((other) => other.wants(kind));
    const { nodes, namespaces, usage } = this.#state;
    this.#state = {
      ...this.#state,
      nodes: isWanted("node") ? nodes : undefined,
      namespaces: isWanted("namespace") ? namespaces : undefined,
      usage: isWanted("usage") ? usage : undefined,
    };
    if (others.some(({ wantsDeployments }) => wantsDeployments)) return;
    this.#hasCensus = false;
    for (const known of [this.#subjects, this.#names, this.#open]) known.clear();
  }

  #receiveSource({ node, stage, bulletins: statusUpdates, withdrawn }: Input<"source">, now: Instant): void {
    this.#sources.set(node, { stage, since: this.#sources.get(node)?.since ?? now });
    for (const statusUpdate of statusUpdates) {
      const name = deploymentName(statusUpdate.is);
      this.#names.set(statusUpdate.is.id, name);
      this.#change(name, now, (subject) => subject.receiveUpdate({ node, statusUpdate }, now));
    }
    for (const group of withdrawn) {
      const name = this.#names.get(deploymentOf(group));
      if (name !== undefined) this.#change(name, now, (subject) => subject.withdrawn(node, group, now));
    }
  }

  /**
   * Applies `change` to a deployment's state and notifies the watch clients, unless `change` returns false.
   */
  #change(name: DeploymentName, now: Instant, change: (subject: WatchedDeployment) => boolean | void): void {
    const subject = this.#subjects.get(name) ?? new WatchedDeployment(now);
    this.#subjects.set(name, subject);
    const existed = subject.exists;
    const hasChanged = change(subject) !== false;
    if (subject.isUnconfirmed) this.#open.add(name);
    else this.#open.delete(name);
    if (subject.exists !== existed) this.#haveNamesChanged = true;
    if (hasChanged) for (const reader of this.#readers.values()) reader.changed(name);
  }

  #serve(input: Input<"ready" | "excerpt">, now: Instant): void {
    const reader = this.#readers.get(input.kind === "ready" ? input.reader : input.read.reader);
    if (reader === undefined) return;
    if (input.kind === "ready") reader.isWaiting = true;
    else {
      const memberUpdates = this.#subjects.get(input.read.name)?.updates ?? [];
      reader.fetched.push(...(reader.events?.applyExcerpt(input.read, input.excerpt, memberUpdates) ?? []));
    }
    this.#send(reader, now);
  }

  #sweep(now: Instant, wallMs: number): void {
    const readers = [...this.#readers.values()];
    if (now >= this.#beatAt) {
      this.#beatAt = now + watchBeatMs;
      this.#claims = 0;
      this.#forget(readers, now);
      for (const reader of readers) reader.beats(wallMs);
    }
    const haveSourcesReported = [...this.#sources.values()].every(
      ({ stage, since }) =>
        stage === "whole" || (stage === "awaited" && now >= since + watchTimes.patienceMs),
    );
    for (const reader of readers) {
      if (!reader.isGathered && this.#hasGathered(reader, haveSourcesReported, now)) reader.gathered();
      reader.mayBeUnsureOtherwise = true;
      this.#send(reader, now);
    }
    if (haveSourcesReported || this.#isPartial) this.#startLookups(readers, now);
    if (this.#haveNamesChanged) this.#effects.push({ kind: "names-changed" });
    this.#haveNamesChanged = false;
    const isGathering = readers.some(({ isGathered }) => !isGathered);
    this.#sweepAt = isGathering ? now + 10 * watchTimes.sweepMs : undefined;
  }

  /** Returns true once this node has all the initial state that it can get quickly. */
  #hasGathered(reader: Reader, haveSourcesReported: boolean, now: Instant): boolean {
    const isLate = now >= reader.openedAt + watchTimes.patienceMs;
    const lacksList = reader.wants("namespace") && this.#state.namespaces === undefined;
    if (lacksList && !isLate) return false;
    // With a partial view, nothing else can stand in for the lists of nodes and deployments.
    if (this.#isPartial && reader.wants("node") && this.#state.nodes === undefined) return false;
    if (!reader.wantsDeployments) return true;
    if (this.#isPartial && !this.#hasCensus) return false;
    if (isLate) return [...this.#sources.values()].every(({ stage }) => stage !== "telling");
    const wasRequested = (name: DeploymentName): boolean => this.#subjects.get(name)?.wasRequested !== false;
    return haveSourcesReported && this.#hasCensus && [...this.#open].every(wasRequested);
  }

  #startLookups(readers: readonly Reader[], now: Instant): void {
    if (!readers.some(({ wantsDeployments }) => wantsDeployments)) return;
    const heldBack = readers.flatMap(({ states }) => [...(states?.heldBack ?? [])]);
    const isClaim = (name: DeploymentName): boolean => this.#subjects.get(name)?.isClaim === true;
    const { known = [], claimed = [] } = Object.groupBy([...heldBack, ...this.#open], (name) =>
      isClaim(name) ? "claimed" : "known",
    );
    for (const name of [...known, ...claimed]) {
      if (this.#lookups >= lookupsMax || (isClaim(name) && this.#claims >= claimsMax)) return;
      const subject = this.#subjects.get(name);
      if (subject?.startLookup(now) !== true) continue;
      if (subject.isClaim) this.#claims += 1;
      this.#lookups += 1;
      // A leader's state that is withheld may be current, after a disk rollback.
      const isWithheld =
        (subject.leaderlessSince ?? subject.tombstone) !== undefined || heldBack.includes(name);
      const leader = isWithheld
        ? subject.updates.findLast(({ statusUpdate }) => statusUpdate.isSteward)
        : undefined;
      this.#effects.push({ kind: "ask", name, leader });
    }
  }

  #forget(readers: readonly Reader[], now: Instant): void {
    for (const [name, subject] of this.#subjects) {
      if (!subject.isOver(now)) continue;
      if (subject.tombstone !== undefined) for (const reader of readers) reader.ended(name, subject, now);
      if (readers.some((reader) => reader.has(name))) continue;
      this.#subjects.delete(name);
      this.#open.delete(name);
    }
    if (this.#names.size <= this.#subjects.size) return;
    for (const [id, name] of this.#names) if (!this.#subjects.has(name)) this.#names.delete(id);
  }

  /**
   * Sends a watch client its next messages. Nothing is built or fetched until the client has consumed the
   * previous messages, so a slow client uses bounded memory.
   */
  #send(reader: Reader, now: Instant): void {
    if (!reader.isWaiting) return;
    // Fetch events only after the initial status updates from other nodes have arrived, so that a deleted
    // deployment's last events precede those of a new deployment with the same name.
    const reads = reader.isGathered ? (reader.events?.reads(this.#subjects, !reader.isSynced) ?? []) : [];
    for (const read of reads) this.#effects.push({ kind: "read", read });
    const lines = reader.take(this.#state, now);
    if (lines.length === 0) return;
    reader.isWaiting = false;
    this.#effects.push({ kind: "tell", reader: reader.id, lines });
  }
}
