/**
 * Sends the status reports of this node's replicas to the leaders of their cohorts. Delivery is best effort,
 * because the supervisor resends unacknowledged reports. Each cohort has at most one call in flight. Reports
 * that arrive meanwhile are batched, keeping only the latest for each promise.
 */
import { isDeposedBy, isOtherThan, type Charter } from "../../model/cohort/charter.ts";
import type { GroupId, NodeId, PromiseId } from "../../model/ids.ts";
import type { CohortRef, InstanceReport } from "../../model/cohort/promise.ts";
import type { Logger } from "../../ports/logger.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Peers } from "../peers/peers.ts";

export interface ReporterPorts {
  readonly peers: Peers;
  readonly logger: Logger;
  /** Looks up a deployment's directory record. */
  readonly charterOf: (deployment: string) => Promise<Charter | undefined>;
  /** Called when the cohort has different voters or a different lineage. */
  readonly cohortChanged: (cohort: CohortRef) => void;
  /**
   * Called when the lineage in the directory record `holding` has replaced `group`. The promises of `group`
   * transfer to it.
   */
  readonly deposed: (group: GroupId, holding: Charter) => void;
  /**
   * Called when the cohort no longer exists or no longer includes this node. All promises to it are released.
   */
  readonly releaseGroup: (group: GroupId, reason: string) => void;
}

const callTimeoutMs = 1_000;

interface Outgoing {
  cohort: CohortRef;
  readonly reports: Map<PromiseId, InstanceReport>;
  isSending: boolean;
}

export class Reporter {
  readonly #ports: ReporterPorts;
  readonly #outgoing = new Map<GroupId, Outgoing>();
  readonly #stewards = new Map<GroupId, NodeId>();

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
  learnSteward(group: GroupId, steward: NodeId): void {
    this.#stewards.set(group, steward);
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

  /** Returns false if no node accepted the reports. The supervisor's next retry then starts over. */
  async #deliver(cohort: CohortRef, reports: readonly InstanceReport[]): Promise<boolean> {
    const { group, voters } = cohort;
    const tried = new Set<NodeId>();
    const hint = this.#stewards.get(group);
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
          this.#stewards.set(group, next);
          return true;
        }
        if (response.kind === "unknown-group") unknownCount += 1;
        else if (response.steward !== undefined) queue.unshift(response.steward);
      } catch (error) {
        this.#ports.logger.debug("report not delivered", { to: next, error: String(error) });
      }
    }
    this.#stewards.delete(group);
    if (unknownCount > 0)
      await this.#lookUp(cohort).catch((error: unknown) =>
        this.#ports.logger.debug("failed to look up the directory record", { group, error: String(error) }),
      );
    return false;
  }

  /**
   * Consults the directory after a voter did not know the cohort, which may have changed its voters or been
   * deleted.
   */
  async #lookUp(cohort: CohortRef): Promise<void> {
    const charter = await this.#ports.charterOf(cohort.deployment);
    if (charter === undefined) return;
    if (!isOtherThan(charter, cohort)) {
      if (charter.voters.join() === cohort.voters.join()) return;
      // Drop `asOf`, which records how recent the known voters are, so that the directory's voters always
      // replace them. The known voters led to no leader.
      const { asOf: _asOf, ...known } = cohort;
      this.#ports.cohortChanged({ ...known, voters: charter.voters });
    } else if (!isDeposedBy(charter, cohort)) return;
    else if (charter.deleted) this.#ports.releaseGroup(cohort.group, "the deployment is deleted");
    else this.#ports.deposed(cohort.group, charter);
  }
}
