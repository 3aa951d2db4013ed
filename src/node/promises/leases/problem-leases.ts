/**
 * Tracks the problems that programs on this node report through the API. Each replica's list of problems has
 * a lease: the list expires unless the program reports it again. A renewal only resets a local timer. Only a
 * changed or expired list is written to the promise table, and from there to the cohort's Raft log.
 */
import type { PromiseEntryView, SupervisorInput } from "../../../core/supervisor/protocol.ts";
import type { Instant } from "../../../core/machine.ts";
import type { PromiseId } from "../../../model/ids.ts";
import {
  areSameProblems,
  problemTtlMs,
  type ProblemReceipt,
  type ProblemReport,
} from "../../../model/problems/reported-problems.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { ProgramReplica } from "../../../model/permissions/caller.ts";

export interface ProblemLeasePorts {
  readonly clock: Clock;
}

interface PromiseTableAccess {
  readonly entries: () => readonly PromiseEntryView[];
  readonly get: (promise: PromiseId) => PromiseEntryView | undefined;
  readonly feed: (input: SupervisorInput) => void;
}

interface Lease {
  wanted: ProblemReport;
  expiresAt: Instant;
  /** The list as stored in the promise table. */
  written: ProblemReport;
  writtenAt: Instant;
  cancel?: () => void;
}

/**
 * Minimum interval between Raft log entries for one replica, no matter how often its list of problems
 * changes.
 */
const writePauseMs = 5_000;
const noProblems: ProblemReport = { problems: [], ttlMs: problemTtlMs.default };

export class ProblemLeases {
  readonly #ports: ProblemLeasePorts;
  readonly #promiseTable: PromiseTableAccess;
  readonly #leases = new Map<PromiseId, Lease>();
  #isClosed = false;

  constructor(ports: ProblemLeasePorts, promiseTable: PromiseTableAccess) {
    this.#ports = ports;
    this.#promiseTable = promiseTable;
  }

  /** Replaces the replica's list of problems. Reports from a stopping replica are ignored. */
  report({ deployment, replica }: ProgramReplica, report: ProblemReport): ProblemReceipt {
    const held = this.#promiseTable
      .entries()
      .findLast(
        ({ terms, desired }) =>
          desired === "running" && terms.replica === replica && deploymentName(terms) === deployment,
      );
    if (held !== undefined) this.#renew(held, report.problems.length > 0 ? report : noProblems);
    return { isShown: true };
  }

  /**
   * Grants a new lease to a list of problems stored by an earlier agent run, because the program could not
   * renew the lease while the agent was down.
   */
  adopt(promise: PromiseId): void {
    const held = this.#promiseTable.get(promise);
    if (held?.reported !== undefined && !this.#leases.has(promise)) this.#renew(held, held.reported);
  }

  close(): void {
    this.#isClosed = true;
    for (const { cancel } of this.#leases.values()) cancel?.();
  }

  #renew({ terms, reported = noProblems }: PromiseEntryView, wanted: ProblemReport): void {
    if (this.#isClosed) return;
    const expiresAt = this.#ports.clock.now() + wanted.ttlMs;
    const known = this.#leases.get(terms.id) ?? { written: reported, writtenAt: -Infinity };
    const lease: Lease = { ...known, wanted, expiresAt };
    this.#leases.set(terms.id, lease);
    this.#advance(terms.id, lease);
  }

  #advance(promise: PromiseId, lease: Lease): void {
    const { clock } = this.#ports;
    const now = clock.now();
    lease.cancel?.();
    if (now >= lease.expiresAt) lease.wanted = noProblems;
    const { wanted, written } = lease;
    const isChanged = wanted.ttlMs !== written.ttlMs || !areSameProblems(wanted.problems, written.problems);
    if (isChanged && now >= lease.writtenAt + writePauseMs) {
      lease.written = wanted;
      lease.writtenAt = now;
      this.#promiseTable.feed({ kind: "problems-reported", promise, report: wanted });
    }
    const pauseEndsAt = lease.writtenAt + writePauseMs;
    if (now >= pauseEndsAt && wanted.problems.length === 0) this.#leases.delete(promise);
    else {
      const nextAt = now < pauseEndsAt ? pauseEndsAt : lease.expiresAt;
      lease.cancel = clock.at(nextAt, () => this.#advance(promise, lease));
    }
  }
}
