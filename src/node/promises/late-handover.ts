/**
 * Offers an inherited replica for adoption before its release (rule R2 in docs/internals/protocols/bootstrap.md).
 * The winning lineage inherits all promises as soon as one node of the losing lineage has merged, which can be
 * before this node has handed over its replicas.
 */
import type { HeldInstance } from "../../model/cohort/ancestry.ts";
import type { CohortRef } from "../../model/cohort/promise.ts";
import type { NodeId, PromiseId } from "../../model/ids.ts";
import { requestChange } from "../cohorts/routing/change-request.ts";
import { heldOf, type InheritancePorts } from "./lineage-handover.ts";

const timeoutMs = 1_500;

export class LateHandover {
  readonly #ports: InheritancePorts;
  readonly #offers = new Map<PromiseId, { readonly isRunning: boolean; isDecided: boolean }>();

  constructor(ports: InheritancePorts) {
    this.#ports = ports;
  }

  /**
   * Returns whether the release of a promise that the leader does not know must wait for an offer. A replica is
   * offered once while it starts, when it can get only an empty slot, and once while it runs. An offer without a
   * response is repeated. The node repeats its unacknowledged report, so the leader then decides again.
   */
  delaysRelease(leader: NodeId, cohort: CohortRef, promise: PromiseId): boolean {
    const { peers, promiseTable } = this.#ports;
    const instance = this.#inherited(cohort, promise);
    if (instance === undefined) return false;
    const isRunning = instance.report.phase === "running";
    const last = this.#offers.get(promise);
    if (last !== undefined && (!last.isDecided || last.isRunning || !isRunning)) return !last.isDecided;
    const existing = new Set(promiseTable.entries().map(({ terms }) => terms.id));
    for (const id of this.#offers.keys()) if (!existing.has(id)) this.#offers.delete(id);
    const offer = { isRunning, isDecided: false };
    this.#offers.set(promise, offer);
    const { group } = cohort;
    const from = { group, specVersion: 0, line: [] };
    const change = { kind: "met", node: peers.self, from, held: [instance] } as const;
    const requestId = `held/${promise.slice(-24)}/${instance.report.phase}`;
    void requestChange(peers, leader, { group, requestId, change }, timeoutMs).then(({ kind }) => {
      if (kind === "done") offer.isDecided = true;
      else this.#offers.delete(promise);
    });
    return true;
  }

  /** Returns the promise's instance if another lineage started it, and it is starting or running. */
  #inherited({ deployment, group }: CohortRef, promise: PromiseId): HeldInstance | undefined {
    if (promise.startsWith(`${group}/`)) return undefined;
    const { promiseTable } = this.#ports;
    // A job's try is never adopted.
    if (promiseTable.entries().some(({ terms }) => terms.id === promise && terms.run !== undefined))
      return undefined;
    return heldOf(promiseTable, deployment, group).find(
      ({ report }) =>
        report.promise === promise && (report.phase === "starting" || report.phase === "running"),
    );
  }
}
