/**
 * Sends the status reports of this node's replicas to the leaders of their cohorts. Delivery is best effort,
 * because the supervisor resends unacknowledged reports. Each cohort has at most one call in flight. Reports
 * that arrive during a call are batched, and only the latest report for each promise is kept.
 */
import { causeText, type Cause } from "../../model/causes/cause.ts";
import { isDeposedBy, isOtherThan, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId, PromiseId } from "../../model/ids.ts";
import type { CohortRef, InstanceReport } from "../../model/cohort/promise.ts";
import type { Logger } from "../../ports/logger.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Peers } from "../peers/peers.ts";

export interface ReporterPorts {
  readonly peers: Peers;
  readonly logger: Logger;
  /** Looks up a deployment's cohort record. */
  readonly cohortRecordOf: (deployment: string) => Promise<CohortRecord | undefined>;
  /** Called when the cohort record lists other voters than this node knew for the cohort. */
  readonly cohortChanged: (cohort: CohortRef) => void;
  /**
   * Called when the lineage in the cohort record `holding` has replaced `group`. The promises of `group`
   * transfer to the new lineage.
   */
  readonly deposed: (group: GroupId, holding: CohortRecord) => void;
  /** Called when at least half of the voters in the cohort record do not know their cohort. */
  readonly forgotten: (record: CohortRecord) => void;
  /** Called when the deployment has been deleted. Releases all promises of the Raft group. */
  readonly releaseGroup: (group: GroupId, reason: Cause) => void;
}

const callTimeoutMs = 1_000;
/** The number of cohorts whose leader is remembered. For the others, a voter names the leader. */
const leadersMax = 1_024;

interface Outgoing {
  cohort: CohortRef;
  readonly reports: Map<PromiseId, InstanceReport>;
  isSending: boolean;
}

export class Reporter {
  readonly #ports: ReporterPorts;
  readonly #outgoing = new Map<GroupId, Outgoing>();
  readonly #leaders = new Map<GroupId, NodeId>();

  constructor(ports: ReporterPorts) {
    this.#ports = ports;
  }

  submit(report: InstanceReport, cohort: CohortRef): void {
    let outgoing = this.#outgoing.get(cohort.group);
    if (outgoing === undefined) {
      outgoing = { cohort, reports: new Map(), isSending: false };
      this.#outgoing.set(cohort.group, outgoing);
    }
    outgoing.cohort = cohort;
    outgoing.reports.set(report.promise, report);
    if (outgoing.isSending) return;
    outgoing.isSending = true;
    const sending = outgoing;
    queueMicrotask(() => void this.#send(sending));
  }

  /** Records a cohort's leader, as learned from an award, a release or an acknowledgement. */
  learnLeader(group: GroupId, leader: NodeId): void {
    this.#leaders.delete(group);
    const [oldest = group] = this.#leaders.set(group, leader).keys();
    if (this.#leaders.size > leadersMax) this.#leaders.delete(oldest);
  }

  async #send(outgoing: Outgoing): Promise<void> {
    while (outgoing.reports.size > 0) {
      const reports = [...outgoing.reports.values()];
      outgoing.reports.clear();
      if (!(await this.#deliver(outgoing.cohort, reports))) break;
    }
    outgoing.isSending = false;
    if (outgoing.reports.size === 0) this.#outgoing.delete(outgoing.cohort.group);
  }

  /**
   * Sends the reports to the leader. Returns false if no node accepted them, in which case the supervisor
   * resends them later.
   */
  async #deliver(cohort: CohortRef, reports: readonly InstanceReport[]): Promise<boolean> {
    const { group, voters } = cohort;
    const tried = new Set<NodeId>();
    const hint = this.#leaders.get(group);
    const queue = [...(hint === undefined ? [] : [hint]), ...voters];
    let unknownCount = 0;
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      if (tried.has(next)) continue;
      tried.add(next);
      try {
        const response = await this.#ports.peers.call(
          next,
          methods.report,
          { group, reports: [...reports] },
          callTimeoutMs,
        );
        if (response.kind === "taken") {
          this.learnLeader(group, next);
          return true;
        }
        if (response.kind === "unknown-group") unknownCount += 1;
        else if (response.steward !== undefined) queue.unshift(response.steward);
      } catch (error) {
        this.#ports.logger.debug("report not delivered", { to: next, error: String(error) });
      }
    }
    this.#leaders.delete(group);
    if (unknownCount > 0)
      await this.#lookUp(cohort, unknownCount >= voters.length / 2).catch((error: unknown) =>
        this.#ports.logger.debug("failed to look up the cohort record", { group, error: String(error) }),
      );
    return false;
  }

  /**
   * Looks up the cohort record. Called after a voter responded that it does not know the cohort, which
   * suggests that the cohort has new voters or was deleted, or that disks were rolled back.
   */
  async #lookUp(cohort: CohortRef, isForgotten: boolean): Promise<void> {
    const record = await this.#ports.cohortRecordOf(cohort.deployment);
    if (record === undefined) return;
    if (!isOtherThan(record, cohort)) {
      if (record.voters.join() === cohort.voters.join())
        return isForgotten ? this.#ports.forgotten(record) : undefined;
      // The known voters led to no leader, so the directory's voters must replace them. Drop `asOf`, which
      // says how recent the known voters are and could make them take precedence.
      const { asOf: _asOf, ...known } = cohort;
      this.#ports.cohortChanged({ ...known, voters: record.voters });
    } else if (!isDeposedBy(record, cohort)) return;
    // The deletion of a recovered cohort may lose to a change in this one, so the merge decides.
    else if (record.group === cohort.group) this.#ports.releaseGroup(cohort.group, causeText("deleted"));
    else this.#ports.deposed(cohort.group, record);
  }
}
