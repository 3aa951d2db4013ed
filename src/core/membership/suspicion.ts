/**
 * The state and timeout of a suspicion against one incarnation of one fleet member.
 *
 * A probe can fail in two ways: nothing responds ("timeout"), or the machine responds but its agent does not
 * ("refused"). A refusal earns a longer grace period, because the agent may only be restarting.
 *
 * Probes may disagree over time and gossip arrives in any order, so each result carries a counter, the
 * evidence stamp. Even stamps (including 0) mean "timeout", odd stamps mean "refused", and a greater stamp is
 * newer. A local probe whose result matches the greatest known stamp confirms that stamp. A local probe with
 * the other result creates the next stamp.
 *
 * - An odd stamp grants the grace period, counted once per incarnation from the first refusal.
 * - An even stamp from another node never shortens the grace period, because the suspect's machine may be
 *   unreachable from that node only. The stamp is remembered, so that the next local refusal gets a greater
 *   stamp.
 * - Only a local probe without any response ends the grace period and starts the ordinary suspicion timeout.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { SuspicionReason } from "./protocol.ts";
import { suspicionDurationMs, type SuspicionBounds } from "./timing.ts";

/** Returns the kind of probe failure that an evidence stamp encodes. */
export function reasonOf(evidence: number): SuspicionReason {
  return evidence % 2 === 0 ? "timeout" : "refused";
}

/** Maximum number of accusers to track. No suspicion needs more confirmations. */
const ACCUSERS_MAX = 16;

/** The effect of a probe result on the suspicion. `changed` and `confirmed` should be gossiped. */
export type EvidenceOutcome = "changed" | "confirmed" | "known";

export class Suspicion {
  readonly #bounds: SuspicionBounds;
  readonly #graceMs: number;
  readonly #since: Instant;
  readonly #accusers = new Set<NodeId>();
  #evidence: number;
  #evidenceReceived: number;
  #startedAt: Instant;
  #graceEndsAt: Instant | undefined;
  /** Time this node itself was paused, during which a refutation may have waited unread. */
  #pausedMs = 0;

  constructor(
    settings: { readonly bounds: SuspicionBounds; readonly graceMs: number },
    first: { readonly accuser: NodeId; readonly evidence: number },
    now: Instant,
  ) {
    this.#bounds = settings.bounds;
    this.#graceMs = settings.graceMs;
    this.#since = now;
    this.#startedAt = now;
    this.#evidence = first.evidence;
    this.#evidenceReceived = first.evidence;
    this.#accusers.add(first.accuser);
    if (reasonOf(first.evidence) === "refused") this.#graceEndsAt = now + settings.graceMs;
  }

  /** The evidence stamp in effect, which decides whether the grace period or the ordinary timeout applies. */
  get evidence(): number {
    return this.#evidence;
  }

  get reason(): SuspicionReason {
    return reasonOf(this.#evidence);
  }

  get since(): Instant {
    return this.#since;
  }

  get accusers(): number {
    return this.#accusers.size;
  }

  /** Returns whether less than half of the minimum suspicion timeout has passed. */
  isYoung(now: Instant): boolean {
    return now - this.#since - this.#pausedMs < this.#bounds.minMs / 2;
  }

  /** Returns the time at which the suspect is declared dead unless it refutes. */
  endsAt(): Instant {
    if (this.reason === "refused" && this.#graceEndsAt !== undefined)
      return this.#graceEndsAt + this.#pausedMs;
    const confirmations = Math.max(0, this.#accusers.size - 1);
    const ordinary = this.#startedAt + suspicionDurationMs(this.#bounds, confirmations);
    return Math.min(ordinary, this.#graceEndsAt ?? ordinary) + this.#pausedMs;
  }

  /** Records the result of another member's probe. */
  recordRemote(accuser: NodeId, evidence: number, now: Instant): EvidenceOutcome {
    if (evidence === this.#evidence) {
      this.#evidenceReceived = Math.max(this.#evidenceReceived, evidence);
      return this.#confirm(accuser);
    }
    if (evidence < this.#evidence) return "known";
    const isNew = evidence > this.#evidenceReceived;
    this.#evidenceReceived = Math.max(this.#evidenceReceived, evidence);
    if (this.reason === "refused" && reasonOf(evidence) === "timeout") return isNew ? "confirmed" : "known";
    this.#adopt(accuser, evidence, now);
    return "changed";
  }

  /** Records the result of a local probe. */
  recordLocal(self: NodeId, reason: SuspicionReason, now: Instant): EvidenceOutcome {
    const previous = this.#evidenceReceived;
    const evidence = reasonOf(previous) === reason ? previous : previous + 1;
    if (evidence === this.#evidence) return this.#confirm(self);
    this.#evidenceReceived = evidence;
    this.#adopt(self, evidence, now);
    return "changed";
  }

  /** Extends the timeout by a local pause, during which a refutation could not be read. */
  extend(pausedMs: number): void {
    this.#pausedMs += pausedMs;
  }

  #confirm(accuser: NodeId): EvidenceOutcome {
    if (this.#accusers.has(accuser) || this.#accusers.size >= ACCUSERS_MAX) return "known";
    this.#accusers.add(accuser);
    return this.#accusers.size - 1 <= this.#bounds.confirmationsWanted ? "confirmed" : "known";
  }

  #adopt(accuser: NodeId, evidence: number, now: Instant): void {
    const reasonBefore = this.reason;
    this.#evidence = evidence;
    if (this.reason !== reasonBefore) this.#accusers.clear();
    this.#accusers.add(accuser);
    if (this.reason === "refused") this.#graceEndsAt ??= now + this.#graceMs;
    else if (reasonBefore === "refused") this.#startedAt = now;
  }
}
