/**
 * The state machine of a mounted copy. Decides when to resync the secondary, and when writes may continue
 * without it, or it must take over. The invariants are in docs/internals/protocols/replication.md.
 */
import { defined } from "../../model/assert.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  isSameGeneration,
  type CopiesRequest,
  type CopiesResponse,
  type Generation,
  type SlotCopies,
} from "../../model/storage/replication.ts";
import type { Instant, Machine } from "../machine.ts";
import { DiskHealth } from "./disk-health.ts";
import {
  type HeartbeatResult,
  type Observation,
  type OwnFault,
  type PeerHealth,
  type PrimaryEffect,
  type PrimaryInput,
  type Task,
  timing,
} from "./protocol.ts";

/**
 * The stages of a link, in order. A stage waits for the task of its name, except:
 * - `confirm` waits for the leader to confirm, after `inspect`, that the secondary's copy is not current.
 * - `switch` waits for the log to commit a `begin` that keeps one of two linked copies current.
 * - `prove` waits for a probe of this node's own disk.
 * - `propose` and `begin` wait for the log to commit `synced` and `begin`.
 * - `adopted` is a link of an earlier agent, until the leader says whether the secondary is current.
 */
const stages = [
  "alone",
  "inspect",
  "confirm",
  "prepare",
  "link",
  "finish",
  "switch",
  "store",
  "advance",
  "propose",
  "adopted",
  "synced",
  "prove",
  "begin",
  "unlink",
  "failed",
] as const;
type Stage = (typeof stages)[number];

type Activity =
  "observe" | "request" | "heartbeat" | "check" | "check-peer" | "checkpoint" | "upkeep" | "task";

const movingCause = "the second copy moves to another node";

export interface PrimaryOptions {
  readonly self: NodeId;
  /** The generation on this node's disk. */
  readonly generation: Generation;
  /** Set for the mount of an earlier agent. `peer` is set if that mount has one link. */
  readonly adopted?: { readonly peer: NodeId | undefined };
  readonly waitsForSecondary: boolean;
  /** The node whose copy the log has kept current through this start. */
  readonly kept?: NodeId;
}

export class PrimaryMachine implements Machine<PrimaryInput, PrimaryEffect> {
  readonly #self: NodeId;
  readonly #health = new DiskHealth();
  #generation: Generation;
  #stage: Stage = "alone";
  #stageSince: Instant;
  /** Changes with the stage. A result that was requested under an earlier value is stale. */
  #stageId = 0;
  /** The node at the other end of the link, and the node that the leader wants there. */
  #peer: NodeId | undefined;
  #wanted: NodeId | undefined;
  /** The secondary that stays linked and current while `#peer` is resynced to replace it. */
  #former: NodeId | undefined;
  /** A copy that is current without a link. The replica must not start while there is one. */
  #kept: NodeId | undefined;
  /** The node of the other current copy, according to the last response. */
  #other: NodeId | undefined;
  #hasDifference = false;
  #awaitsVerification = false;
  #sizeBytes: number | undefined;
  readonly #dueAt: Record<Activity, Instant>;
  /** The `#stageId` under which each activity in flight began. */
  readonly #inFlight = new Map<Activity, number>();
  #hasNewWrites = true;
  /** The limit of a stall during which the secondary responds. */
  #slowDiskMs: number = timing.stallMs;
  #servingAt: Instant = -Infinity;
  #silentSince: Instant | undefined;
  #failures = 0;
  #prefersOverlay = true;
  #problem: { readonly rank: number; readonly text: string } | undefined;
  #lastCause: string | undefined;
  #growthProblem: string | undefined;
  /** Set until the replica may start. */
  #start: { readonly at: Instant; waits: boolean } | undefined;
  #isClosing = false;
  #now: Instant;
  #effects: PrimaryEffect[] = [];

  constructor({ self, generation, adopted, waitsForSecondary, kept }: PrimaryOptions, now: Instant) {
    this.#self = self;
    this.#generation = generation;
    this.#now = this.#stageSince = now;
    this.#dueAt = {
      observe: now,
      request: now,
      heartbeat: now,
      check: now,
      "check-peer": now,
      checkpoint: now,
      upkeep: now,
      task: now,
    };
    this.#start = { at: now, waits: waitsForSecondary };
    this.#peer = adopted?.peer;
    this.#kept = kept;
    // The earlier agent may have died in any step, so only a new generation makes `unlink` safe.
    if (adopted !== undefined) this.#stage = adopted.peer === undefined ? "prove" : "adopted";
  }

  /** The node whose copy a clean unmount may close. That node refuses if its resync had not finished. */
  get closablePeer(): NodeId | undefined {
    if (this.#former !== undefined) return this.#isBetween("finish", "store") ? undefined : this.#former;
    return this.#isBetween("finish", "synced") ? this.#peer : undefined;
  }

  /** The node whose copy is current and linked, unless the second copy is moving. */
  get syncedPeer(): NodeId | undefined {
    return this.#stage === "synced" && !this.#isClosing ? this.#peer : undefined;
  }

  /** The node with the second copy, which stays the same until a move has ended, and the node that the leader wants. */
  get secondaries(): { readonly linked: NodeId | undefined; readonly wanted: NodeId | undefined } {
    return { linked: this.#former ?? this.#wanted, wanted: this.#wanted };
  }

  /** True during the short steps that carry a second current copy into a new generation. */
  get isCopyPending(): boolean {
    return (
      this.#kept !== undefined ||
      this.#isBetween(this.#former === undefined ? "advance" : "finish", "propose")
    );
  }

  /** A fault that has not led to a handover, because no other copy can take over. */
  get ownFault(): OwnFault | undefined {
    return this.#health.fault(this.#now);
  }

  /** The node on whose side requests are slow. */
  get slowNode(): NodeId | undefined {
    const { slowSide } = this.#health;
    return slowSide && (slowSide === "own" ? this.#self : this.syncedPeer);
  }

  step(input: PrimaryInput, now: Instant): readonly PrimaryEffect[] {
    if (this.#stage === "failed") return [];
    this.#now = now;
    this.#effects = [];
    this.#apply(input);
    if (this.#isClosing && this.#needsGeneration() && now >= this.#stageSince + timing.closeWaitMs)
      this.#fail("neither the secondary nor the deployment's leader responds");
    this.#endStartWait();
    for (const activity of this.#idleActivities()) if (now >= this.#dueAt[activity]) this.#begin(activity);
    return this.#effects;
  }

  deadline(): Instant | undefined {
    const times = this.#idleActivities().map((activity) => this.#dueAt[activity]);
    return times.length === 0 ? undefined : Math.min(...times);
  }

  #apply(input: PrimaryInput): void {
    switch (input.kind) {
      case "timeout":
        return;
      case "observed":
        return this.#observed(input.status, this.#end("observe", timing.observeMs));
      case "response":
        this.#awaitsVerification = input.awaitsVerification === true;
        return this.#responded(input.response);
      case "checked":
        return this.#checked(input.fault);
      case "peer-checked":
        if (this.#end("check-peer", timing.checkMs)) this.#peerChecked(input.health);
        return;
      case "heartbeat":
        // The link to a former secondary outlasts the stages of an attempt.
        if (this.#end("heartbeat", timing.heartbeatMs) || input.node === this.#former)
          this.#heartbeatEnded(input.result);
        return;
      case "task-ended":
        if (input.id === this.#stageId) this.#taskEnded(input.error);
        return;
      case "checkpoint-ended":
        this.#end("checkpoint", timing.checkpointMs);
        // A failed checkpoint is only repeated. If the link is at fault, the heartbeat finds that out.
        this.#hasNewWrites ||= input.error !== undefined;
        return;
      case "upkeep-ended":
        this.#inFlight.delete("upkeep");
        this.#growthProblem = input.error === undefined ? undefined : (this.#growthProblem ?? input.error);
        return;
      case "closing":
        this.#isClosing = true;
        this.#stageSince = this.#now;
        if (this.#isBetween("inspect", "link")) this.#unlink();
    }
  }

  /** Returns the activities that the stage needs and that are not in flight. */
  #idleActivities(): readonly Activity[] {
    const stage = this.#stage;
    if (stage === "failed") return [];
    const needed: Activity[] = ["observe", "request", "check"];
    if (this.#former !== undefined || this.#isBetween("prepare", "synced")) needed.push("heartbeat");
    if (this.ownFault !== undefined && this.#other !== undefined) needed.push("check-peer");
    const isLinked = stage === "synced" || (this.#former !== undefined && this.#isBetween("alone", "link"));
    if (!this.#isClosing && isLinked && this.#hasNewWrites) needed.push("checkpoint");
    if (!this.#isClosing && (stage === "alone" || stage === "synced")) {
      if (this.#sizeBytes !== undefined && this.#kept === undefined) needed.push("upkeep");
      if (stage === "alone" && this.#target() !== undefined) needed.push("task");
    }
    return needed.filter((activity) => !this.#inFlight.has(activity));
  }

  #begin(kind: Activity): void {
    this.#inFlight.set(kind, this.#stageId);
    switch (kind) {
      case "observe":
        return void this.#effects.push({ kind });
      case "request":
        return void this.#effects.push({ kind, request: this.#request() });
      case "heartbeat":
        return void this.#effects.push({ kind, node: defined(this.#former ?? this.#peer, "the peer") });
      case "check":
        return void this.#effects.push({
          kind,
          probes: this.#health.beginCheck(this.#now, this.#stage === "prove"),
        });
      case "check-peer":
        return void this.#effects.push({ kind, node: defined(this.#other, "the other copy") });
      case "checkpoint":
        this.#hasNewWrites = false;
        return void this.#effects.push({ kind });
      case "upkeep": {
        this.#dueAt.upkeep = this.#now + timing.upkeepMs;
        const node = this.#former ?? this.syncedPeer;
        const discards = node !== undefined && node === this.#wanted && !this.#hasDifference;
        return void this.#effects.push({ kind, sizeBytes: this.#sizeBytes ?? 0, node, discards });
      }
      case "task":
        return this.#beginAttempt();
    }
  }

  #beginAttempt(): void {
    this.#peer = defined(this.#target(), "the secondary");
    if (this.#former === undefined) this.#silentSince = undefined;
    this.#run({ kind: "inspect", node: this.#peer, generation: this.#generation });
  }

  /** Returns the node of the next resync. */
  #target(): NodeId | undefined {
    return this.#kept ?? (this.#wanted === this.#former ? undefined : this.#wanted);
  }

  /** Schedules the next run of an activity, and returns whether the one that ended began in this stage. */
  #end(activity: Activity, delayMs: number): boolean {
    const isFresh = this.#inFlight.get(activity) === this.#stageId;
    this.#inFlight.delete(activity);
    this.#dueAt[activity] = this.#now + (isFresh ? delayMs : 0);
    return isFresh;
  }

  #request(): CopiesRequest {
    const basis = this.#generation;
    if (this.#stage === "begin") return { kind: "begin", basis, stored: basis };
    if (this.#stage === "switch")
      return {
        kind: "begin",
        basis,
        stored: basis,
        keepsCurrent: true,
        ...omitUndefined({ replacement: this.#peer }),
      };
    if (this.#stage === "propose" && this.#peer !== undefined)
      return { kind: "synced", basis, node: this.#peer };
    // The leader replaces a secondary whose problem lasts, which must not interrupt a long resync.
    if (this.#isBetween("prepare", "link") && this.#now >= this.#stageSince + timing.longResyncMs)
      this.#problem = this.#growthProblem = undefined;
    const problem = [this.#growthProblem ?? [], this.#problem?.text ?? []].flat().join("; ") || undefined;
    return { kind: "status", ...omitUndefined({ problem }) };
  }

  #responded(response: CopiesResponse | undefined): void {
    const isUrgent = this.#waitsForLeader() || this.#start !== undefined;
    const isFresh = this.#end("request", isUrgent ? timing.requestRetryMs : timing.statusMs);
    if (response === undefined) return;
    const { isHolder, copies, storageBytes } = response;
    // A working link stays, so that the replica can stop cleanly. A new primary ends it at the secondary.
    if (!isHolder || (copies?.isForced === true && copies.primary !== this.#self)) {
      this.#wanted = this.#other = undefined;
      if (this.#needsGeneration() || this.#kept !== undefined)
        this.#fail("this node is no longer the primary");
      else if (this.#isBetween("inspect", "link")) this.#unlink();
      return;
    }
    if (copies?.primary !== this.#self || !copies.current.includes(this.#self))
      return this.#fail("the deployment no longer lists this node as the primary");
    if (storageBytes !== this.#sizeBytes) this.#dueAt.upkeep = this.#now;
    this.#sizeBytes = storageBytes;
    this.#other = copies.current.find((node) => node !== this.#self);
    this.#hasDifference = copies.difference !== undefined;
    this.#want(copies.secondary);
    if (!isSameGeneration(copies.generation, this.#generation)) this.#generationChanged(copies);
    else if (isFresh) this.#follow(copies);
  }

  #want(secondary: NodeId | undefined): void {
    if (secondary === this.#wanted) return;
    this.#wanted = secondary;
    this.#problem = undefined;
    this.#failures = 0;
    if (this.#stage === "alone") this.#dueAt.task = this.#now;
  }

  /** V1: a committed `begin` makes the secondary outdated, and voids any `synced` that is still under way. */
  #generationChanged({ generation }: SlotCopies): void {
    if (generation.number <= this.#generation.number)
      return this.#fail("the deployment's record of the copies does not match this node's copy");
    this.#generation = generation;
    // Outside `switch`, the `begin` was an earlier agent's, and this one does not know the state of the links.
    if (this.#stage !== "switch" || this.#other === undefined) this.#former = undefined;
    if (this.#other === undefined) {
      this.#kept = undefined;
      return this.#unlink();
    }
    this.#peer = this.#other;
    this.#run({ kind: "store", node: this.#other, generation });
  }

  /** Acts on a record of this generation, which the leader has read since the stage began. */
  #follow({ current, secondary, isForced, isPending }: SlotCopies): void {
    const stage = this.#stage;
    if (stage === "prove" && this.#other === undefined) return this.#enter("begin");
    if (!this.#isBetween("alone", "synced") || this.#isBetween("switch", "store")) return;
    const counted = this.#former ?? this.#kept;
    if (isForced === true || (counted !== undefined && counted !== this.#other)) return this.#goAlone();
    const isCurrent = this.#peer !== undefined && current.includes(this.#peer) && isPending !== true;
    const isMoving =
      secondary !== undefined && secondary !== this.#peer && this.#kept === undefined && !this.#isClosing;
    if (stage === "alone") {
      if (this.#former === undefined || (secondary ?? this.#former) !== this.#former) return;
      [this.#peer, this.#former] = [this.#former, undefined];
      this.#synced();
    } else if (this.#isBetween("propose", "synced")) {
      if (!isCurrent) this.#lose("the deployment does not list the second copy as current");
      else if (stage !== "synced") this.#synced();
      else if (isMoving && !this.#awaitsVerification) {
        this.#former = this.#peer;
        this.#rest();
      }
    } else if (isMoving && stage !== "advance") this.#lose(movingCause);
    else if (stage === "confirm") {
      if (this.#other !== counted) this.#goAlone();
      else if (this.#target() === undefined) this.#rest();
      else this.#run({ kind: "prepare", prefersOverlay: this.#prefersOverlay });
    }
  }

  #synced(): void {
    this.#enter("synced");
    this.#kept = undefined;
    this.#problem = undefined;
    this.#hasNewWrites = true;
    this.#dueAt.checkpoint = this.#dueAt.upkeep = this.#now;
    if (this.#start !== undefined) this.#start.waits = false;
  }

  #observed(status: Observation | undefined, isFresh: boolean): void {
    // An unmount ends the link and the processes, which must not count as a failure.
    if (!this.#isClosing) {
      if (status === undefined) return this.#fail("the volume is no longer mounted");
      if (status.failure !== undefined) {
        const { detail, source } = status.failure;
        return this.#fail(detail, source === "disk" ? { kind: "failed", detail } : undefined);
      }
      if (isFresh) this.#checkLinks(status);
    }
    if (status === undefined) return;
    if (this.#health.observe(status, this.#now)) this.#hasNewWrites = true;
    const { stalledSince } = this.#health;
    if (stalledSince !== undefined && (this.#former !== undefined || this.#isBetween("link", "synced")))
      this.#checkStall(stalledSince);
  }

  #checkLinks({ link, nextLink }: Observation): void {
    const cause = "the connection to the secondary broke";
    if (this.#former !== undefined && link !== "connected") return this.#loseAll(cause);
    const newest = this.#former === undefined ? link : nextLink;
    const isLost = this.#stage === "link" ? newest === "broken" : newest !== "connected";
    if (isLost && this.#isBetween("link", "synced") && this.#stage !== "advance") this.#lose(cause);
  }

  /** V9: a stall counts against the secondary only for the time that this node's own disk does not explain. */
  #checkStall(since: Instant): void {
    const isResponding = this.#now < this.#servingAt + timing.stallMs;
    // The end of the other link can hold writes for some seconds.
    const isEnding = this.#stage === "unlink" || this.#stage === "advance";
    const limitMs = isResponding ? (isEnding ? timing.stallMaxMs : this.#slowDiskMs) : timing.stallMs;
    const probeMs = this.#health.probeMsSince(since);
    if (probeMs === undefined || this.#now < since + probeMs + limitMs || this.#isBetween("switch", "store"))
      return;
    if (isResponding) this.#slowDiskMs = Math.min(2 * limitMs, timing.stallMaxMs);
    const hint = isResponding ? "; the secondary's disk is slow, or the link is blocked" : "";
    const cause = `no write completed for ${limitMs / 1_000} s${hint}`;
    if (isResponding && this.#isBetween("link", "finish")) this.#lose(cause);
    else this.#loseAll(cause);
  }

  #checked(fault: OwnFault | undefined): void {
    const isFresh = this.#end("check", timing.checkMs);
    const isNew = fault !== undefined && this.ownFault === undefined;
    this.#health.endCheck(fault, this.#now);
    if (fault?.kind === "lost" || fault?.kind === "replaced") this.#fail(fault.detail, fault);
    // The proof no longer holds, so a `begin` that waits for a leader is not repeated.
    else if (this.#stage === "begin" && isNew) this.#goAlone();
    else if (this.#stage !== "prove" || !isFresh) return;
    else if (fault === undefined) this.#enter("begin");
    else if (fault.kind !== "unlinked") this.#fail(fault.detail, fault);
  }

  /** V10. A deleted image lasts only as long as its mount, so it outdates only a copy that is damaged too. */
  #peerChecked(health: PeerHealth): void {
    const fault = this.ownFault;
    if (fault === undefined || this.#other === undefined) return;
    if (health === "healthy") this.#fail(fault.detail, fault);
    else if (health === "damaged" && this.#stage === "prove" && fault.kind === "unlinked")
      this.#enter("begin");
  }

  #heartbeatEnded(result: HeartbeatResult): void {
    if (result === "serving") this.#servingAt = this.#now;
    this.#silentSince = result === "silent" ? (this.#silentSince ?? this.#now) : undefined;
    // A secondary also refuses before its server runs, and while the generations differ.
    const mayRefuse = this.#stage === "advance" || (this.#stage === "prepare" && this.#former === undefined);
    if (result === "refused" && !mayRefuse) this.#loseAll("the secondary has ended the link");
    else if (this.#now >= (this.#silentSince ?? Infinity) + timing.silenceMs)
      this.#loseAll("the secondary does not respond");
  }

  #taskEnded(error: string | undefined): void {
    const stage = this.#stage;
    if (error !== undefined)
      return stage === "unlink" || stage === "store" ? this.#fail(error) : this.#lose(error);
    else if (stage === "unlink") {
      this.#health.linkEnded(this.#now, this.#former === undefined);
      this.#inFlight.delete("checkpoint");
      this.#rest();
    } else if (stage === "inspect") this.#enter("confirm");
    else if (stage === "prepare") this.#run({ kind: "link" });
    else if (stage === "link") this.#run({ kind: "finish" });
    else if (stage === "finish") this.#enter(this.#former === undefined ? "propose" : "switch");
    else if (stage === "advance") this.#enter("propose");
    else if (stage === "store") {
      if (this.#former === undefined) return this.#goAlone();
      this.#former = undefined;
      this.#run({ kind: "advance", node: defined(this.#peer, "the peer"), generation: this.#generation });
    }
  }

  /** Gives up the newest link, or the attempt to make one. A `begin` that is under way must end first. */
  #lose(cause: string): void {
    if (this.#isBetween("switch", "store")) return;
    this.#noteFailure(cause);
    // V1: from `finish` on, the secondary's disk or the log may count its copy as complete in this generation.
    const mayBeComplete = this.#isBetween("finish", "synced");
    if (mayBeComplete && this.#former !== undefined) {
      this.#peer = undefined;
      this.#enter("switch");
    } else if (mayBeComplete || this.#kept !== undefined) this.#goAlone();
    else if (this.#isBetween("prepare", "link")) this.#unlink();
    else this.#rest();
  }

  /** Also gives up the link to a former secondary. */
  #loseAll(cause: string): void {
    if (this.#former === undefined || this.#isBetween("switch", "store")) return this.#lose(cause);
    this.#effects.push({ kind: "link-lost", cause });
    this.#goAlone();
  }

  /** V9: begins the steps that outdate the other copy. */
  #goAlone(): void {
    this.#former = undefined;
    this.#enter("prove");
    this.#dueAt.check = this.#dueAt["check-peer"] = this.#now;
  }

  #noteFailure(cause: string): void {
    const stage = this.#stage;
    const wasStable = stage === "synced" && this.#now >= this.#stageSince + timing.stableMs;
    // `inspect` is cheap, so a node that was unreachable is resynced as soon as it returns.
    this.#failures = stage === "inspect" || wasStable ? 0 : this.#failures + 1;
    if (stage === "link") this.#prefersOverlay = !this.#prefersOverlay;
    if (this.#start !== undefined) this.#start.waits = false;
    // Each new text is a log entry, so only an attempt that got further, or a repeated refusal, replaces the problem.
    const rank = this.#isBetween("adopted", "synced") ? 0 : stages.indexOf(stage);
    const isRepeated =
      this.#isBetween("inspect", "prepare") && cause === this.#lastCause && cause !== this.#problem?.text;
    const isNew = isRepeated || rank > (this.#problem?.rank ?? -1);
    this.#lastCause = cause;
    if (isNew) this.#problem = { rank, text: cause };
    if (isNew || stage !== "inspect") this.#effects.push({ kind: "link-lost", cause });
  }

  #unlink(): void {
    this.#run({ kind: "unlink", generation: this.#generation, ...omitUndefined({ except: this.#former }) });
  }

  #rest(): void {
    this.#enter("alone");
    const delayMs = timing.retryMinMs * 2 ** Math.max(0, this.#failures - 1);
    this.#dueAt.task = this.#now + Math.min(delayMs, timing.retryMaxMs);
  }

  #run(task: Task): void {
    this.#enter(task.kind);
    this.#effects.push({ kind: "task", id: this.#stageId, task });
  }

  #enter(stage: Stage): void {
    this.#stage = stage;
    this.#stageSince = this.#now;
    this.#stageId += 1;
    this.#inFlight.delete("task");
    if (this.#waitsForLeader()) this.#dueAt.request = this.#now;
  }

  #fail(cause: string, fault?: OwnFault): void {
    this.#enter("failed");
    this.#start = undefined;
    this.#effects.push({ kind: "fail", cause, fault });
  }

  #endStartWait(): void {
    if (this.#start === undefined) return;
    if (this.#kept !== undefined) {
      const isLate = this.#now >= this.#start.at + timing.startWaitMs && this.#isBetween("alone", "link");
      if (isLate && !this.#isClosing) this.#lose("the second copy did not catch up in time");
      return;
    }
    const waitMs = this.#wanted === undefined ? timing.choiceWaitMs : timing.startWaitMs;
    if (this.#start.waits && this.#now < this.#start.at + waitMs) return;
    this.#start = undefined;
    this.#effects.push({ kind: "ready" });
  }

  #waitsForLeader(): boolean {
    return ["confirm", "propose", "adopted"].includes(this.#stage) || this.#needsGeneration();
  }

  #needsGeneration(): boolean {
    return this.#stage === "switch" || this.#stage === "begin";
  }

  #isBetween(first: Stage, last: Stage): boolean {
    const at = stages.indexOf(this.#stage);
    return stages.indexOf(first) <= at && at <= stages.indexOf(last);
  }
}
