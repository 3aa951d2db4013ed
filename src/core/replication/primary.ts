/**
 * The state machine of a mounted copy. Decides when to resync the secondary, and when writes may continue
 * without it. The invariants are in docs/internals/protocols/replication.md.
 */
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
import { timing, type Observation, type PrimaryEffect, type PrimaryInput, type Task } from "./protocol.ts";
import { isSolePrimary } from "./start.ts";

/**
 * The stages of a link, in order. A stage waits for the task of its name, except:
 * - `confirm` waits for the leader to confirm, after `inspect`, that the secondary's copy is not current.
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
  "propose",
  "adopted",
  "synced",
  "begin",
  "unlink",
  "failed",
] as const;
type Stage = (typeof stages)[number];

type Activity = "observe" | "request" | "heartbeat" | "upkeep" | "task";

export interface PrimaryOptions {
  readonly self: NodeId;
  /** The generation on this node's disk. */
  readonly generation: Generation;
  /** Set for the mount of an earlier agent. `peer` is set if that mount has a link. */
  readonly adopted?: { readonly peer: NodeId | undefined };
  readonly waitsForSecondary: boolean;
}

export class PrimaryMachine implements Machine<PrimaryInput, PrimaryEffect> {
  readonly #self: NodeId;
  #generation: Generation;
  #stage: Stage = "alone";
  #stageSince: Instant;
  /** Changes with the stage. A result that was requested under an earlier value is stale. */
  #stageId = 0;
  /** The node at the other end of the link, and the node that the leader wants there. */
  #peer: NodeId | undefined;
  #wanted: NodeId | undefined;
  #sizeBytes: number | undefined;
  readonly #dueAt: Record<Activity, Instant>;
  /** The `#stageId` under which each activity in flight began. */
  readonly #inFlight = new Map<Activity, number>();
  #completed = 0;
  #hasNewWrites = true;
  #stalledSince: Instant | undefined;
  /** The limit of a stall during which the secondary responds. */
  #slowDiskMs: number = timing.stallMs;
  #servingAt: Instant = -Infinity;
  #silentSince: Instant | undefined;
  #failures = 0;
  #prefersOverlay = true;
  #problem: { readonly rank: number; readonly text: string } | undefined;
  #growthProblem: string | undefined;
  /** Set until the replica may start. */
  #start: { readonly at: Instant; waits: boolean } | undefined;
  #isClosing = false;
  #now: Instant;
  #effects: PrimaryEffect[] = [];

  constructor({ self, generation, adopted, waitsForSecondary }: PrimaryOptions, now: Instant) {
    this.#self = self;
    this.#generation = generation;
    this.#now = this.#stageSince = now;
    this.#dueAt = { observe: now, request: now, heartbeat: now, upkeep: now, task: now };
    this.#start = { at: now, waits: waitsForSecondary };
    this.#peer = adopted?.peer;
    // The earlier agent may have died in any step, so only a new generation makes `unlink` safe.
    if (adopted !== undefined) this.#stage = adopted.peer === undefined ? "begin" : "adopted";
  }

  /** True if a clean unmount may close both copies. The secondary refuses if its resync had not finished. */
  get mayCloseCopies(): boolean {
    return this.#isBetween("finish", "synced");
  }

  step(input: PrimaryInput, now: Instant): readonly PrimaryEffect[] {
    if (this.#stage === "failed") return [];
    this.#now = now;
    this.#effects = [];
    this.#apply(input);
    if (this.#isClosing && this.#stage === "begin" && now >= this.#stageSince + timing.closeWaitMs)
      this.#fail("neither the secondary nor the deployment's leader responds");
    for (const activity of this.#idleActivities()) if (now >= this.#dueAt[activity]) this.#begin(activity);
    this.#endStartWait();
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
        return this.#responded(input.response);
      case "heartbeat":
        if (this.#end("heartbeat", timing.heartbeatMs)) this.#heartbeatEnded(input.result);
        return;
      case "task-ended":
        if (input.id === this.#stageId) this.#taskEnded(input.error);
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
    const needed: Activity[] = ["observe", "request"];
    if (this.#isBetween("prepare", "synced")) needed.push("heartbeat");
    if (!this.#isClosing && (stage === "alone" || stage === "synced")) {
      if (this.#sizeBytes !== undefined) needed.push("upkeep");
      if (stage === "alone" ? this.#wanted !== undefined : this.#hasNewWrites) needed.push("task");
    }
    return needed.filter((activity) => !this.#inFlight.has(activity));
  }

  #begin(kind: Activity): void {
    this.#inFlight.set(kind, this.#stageId);
    if (kind === "observe" || kind === "heartbeat") this.#effects.push({ kind });
    else if (kind === "request") this.#effects.push({ kind, request: this.#request() });
    else if (kind === "upkeep") {
      this.#dueAt.upkeep = this.#now + timing.upkeepMs;
      this.#effects.push({ kind, sizeBytes: this.#sizeBytes ?? 0, isSynced: this.#stage === "synced" });
    } else if (this.#stage === "synced") {
      this.#hasNewWrites = false;
      this.#effects.push({ kind, id: this.#stageId, task: { kind: "checkpoint" } });
    } else if (this.#wanted !== undefined) {
      this.#peer = this.#wanted;
      this.#silentSince = undefined;
      this.#run({ kind: "inspect", node: this.#wanted, generation: this.#generation });
    }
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
    if (this.#stage === "propose" && this.#peer !== undefined)
      return { kind: "synced", basis, node: this.#peer };
    // The leader replaces a secondary whose problem lasts, which must not interrupt a long resync.
    if (this.#isBetween("prepare", "link") && this.#now >= this.#stageSince + timing.longResyncMs)
      this.#problem = this.#growthProblem = undefined;
    return { kind: "status", ...omitUndefined({ problem: this.#problem?.text ?? this.#growthProblem }) };
  }

  #responded(response: CopiesResponse | undefined): void {
    const isUrgent = this.#waitsForLeader() || this.#start !== undefined;
    const isFresh = this.#end("request", isUrgent ? timing.requestRetryMs : timing.statusMs);
    if (response === undefined) return;
    const { isHolder, copies, storageBytes } = response;
    // A working link stays, so that the replica can stop cleanly. A new primary ends it at the secondary.
    if (!isHolder) {
      this.#wanted = undefined;
      if (this.#stage === "begin") this.#fail("this node is no longer the primary");
      else if (this.#isBetween("inspect", "link")) this.#unlink();
      return;
    }
    if (copies?.primary !== this.#self || !copies.current.includes(this.#self))
      return this.#fail("the deployment no longer lists this node as the primary");
    if (storageBytes !== this.#sizeBytes) this.#dueAt.upkeep = this.#now;
    this.#sizeBytes = storageBytes;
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
  #generationChanged(copies: SlotCopies): void {
    if (!isSolePrimary(copies, this.#self) || copies.generation.number <= this.#generation.number)
      return this.#fail("the deployment's record of the copies does not match this node's copy");
    this.#generation = copies.generation;
    this.#unlink();
  }

  /** Acts on a record of this generation, which the leader has read since the stage began. */
  #follow({ current, secondary, isForced }: SlotCopies): void {
    const stage = this.#stage;
    if (!this.#isBetween("alone", "synced")) return;
    if (isForced === true) return this.#enter("begin");
    if (stage === "alone") return;
    if (secondary !== undefined && secondary !== this.#peer && !this.#isClosing)
      return this.#lose("the second copy moves to another node");
    const isCurrent = this.#peer !== undefined && current.includes(this.#peer);
    if (stage === "confirm") {
      if (isCurrent) this.#enter("begin");
      else if (secondary === undefined) this.#rest();
      else this.#run({ kind: "prepare", prefersOverlay: this.#prefersOverlay });
    } else if (this.#isBetween("propose", "synced")) {
      if (!isCurrent) this.#lose("the deployment does not list the second copy as current");
      else if (stage !== "synced") this.#synced();
    }
  }

  #synced(): void {
    this.#enter("synced");
    this.#problem = undefined;
    this.#hasNewWrites = true;
    this.#dueAt.task = this.#dueAt.upkeep = this.#now;
    if (this.#start !== undefined) this.#start.waits = false;
  }

  #observed(status: Observation | undefined, isFresh: boolean): void {
    // An unmount ends the link and the processes, which must not count as a failure.
    if (!this.#isClosing) {
      if (status === undefined) return this.#fail("the volume is no longer mounted");
      if (status.failure !== undefined)
        return this.#fail(status.failure.detail, status.failure.source === "disk");
      const isLost = this.#stage === "link" ? status.link === "broken" : status.link !== "connected";
      if (isFresh && isLost && this.#isBetween("link", "synced"))
        return this.#lose("the connection to the secondary broke");
    }
    if (status === undefined) return;
    const hasProgressed = status.completed !== this.#completed;
    this.#completed = status.completed;
    this.#hasNewWrites ||= hasProgressed;
    if (status.inFlight === 0 || !this.#isBetween("link", "synced")) this.#stalledSince = undefined;
    else if (hasProgressed || this.#stalledSince === undefined) this.#stalledSince = this.#now;
    else this.#checkStall(this.#now - this.#stalledSince);
  }

  #checkStall(stalledMs: number): void {
    const isResponding = this.#now < this.#servingAt + timing.stallMs;
    const limitMs = isResponding ? this.#slowDiskMs : timing.stallMs;
    if (stalledMs < limitMs) return;
    if (isResponding) this.#slowDiskMs = Math.min(2 * limitMs, timing.stallMaxMs);
    const hint = isResponding ? "; a disk of either node is slow, or the link is blocked" : "";
    this.#lose(`no write completed for ${limitMs / 1_000} s${hint}`);
  }

  #heartbeatEnded(result: "serving" | "refused" | "silent"): void {
    if (result === "serving") this.#servingAt = this.#now;
    this.#silentSince = result === "silent" ? (this.#silentSince ?? this.#now) : undefined;
    if (result === "refused" && this.#stage !== "prepare") this.#lose("the secondary has ended the link");
    else if (this.#now >= (this.#silentSince ?? Infinity) + timing.silenceMs)
      this.#lose("the secondary does not respond");
  }

  #taskEnded(error: string | undefined): void {
    const stage = this.#stage;
    this.#end("task", timing.checkpointMs);
    // A failed checkpoint is only repeated. If the link is at fault, the heartbeat finds that out.
    if (stage === "synced") this.#hasNewWrites ||= error !== undefined;
    else if (stage === "unlink") return error === undefined ? this.#rest() : this.#fail(error);
    else if (error !== undefined) this.#lose(error);
    else if (stage === "inspect") this.#enter("confirm");
    else if (stage === "prepare") this.#run({ kind: "link" });
    else if (stage === "link") this.#run({ kind: "finish" });
    else if (stage === "finish") this.#enter("propose");
  }

  /** Gives up the link, or the attempt to make one. */
  #lose(cause: string): void {
    const stage = this.#stage;
    const wasStable = stage === "synced" && this.#now >= this.#stageSince + timing.stableMs;
    // `inspect` is cheap, so a node that was unreachable is resynced as soon as it returns.
    this.#failures = stage === "inspect" || wasStable ? 0 : this.#failures + 1;
    if (stage === "link") this.#prefersOverlay = !this.#prefersOverlay;
    if (this.#start !== undefined) this.#start.waits = false;
    // Each new text is a log entry, so only an attempt that got further replaces the problem.
    const rank = this.#isBetween("adopted", "synced") ? 0 : stages.indexOf(stage);
    const isNew = rank > (this.#problem?.rank ?? -1);
    if (isNew) this.#problem = { rank, text: cause };
    if (isNew || stage !== "inspect") this.#effects.push({ kind: "link-lost", cause });
    // V1: from `finish` on, the secondary's disk or the log may count its copy as complete in this generation.
    if (this.#isBetween("finish", "synced")) this.#enter("begin");
    else if (this.#isBetween("prepare", "link")) this.#unlink();
    else this.#rest();
  }

  #unlink(): void {
    this.#run({ kind: "unlink", generation: this.#generation });
  }

  #rest(): void {
    this.#enter("alone");
    const delayMs = timing.retryMinMs * 2 ** Math.max(0, this.#failures - 1);
    this.#dueAt.task = this.#now + Math.min(delayMs, timing.retryMaxMs);
  }

  #run(task: Exclude<Task, { kind: "checkpoint" }>): void {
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

  #fail(cause: string, isDiskFault = false): void {
    this.#enter("failed");
    this.#start = undefined;
    this.#effects.push({ kind: "fail", cause, isDiskFault });
  }

  #endStartWait(): void {
    if (this.#start === undefined) return;
    const waitMs = this.#wanted === undefined ? timing.choiceWaitMs : timing.startWaitMs;
    if (this.#start.waits && this.#now < this.#start.at + waitMs) return;
    this.#start = undefined;
    this.#effects.push({ kind: "ready" });
  }

  #waitsForLeader(): boolean {
    return ["confirm", "propose", "adopted", "begin"].includes(this.#stage);
  }

  #isBetween(first: Stage, last: Stage): boolean {
    const at = stages.indexOf(this.#stage);
    return stages.indexOf(first) <= at && at <= stages.indexOf(last);
  }
}
