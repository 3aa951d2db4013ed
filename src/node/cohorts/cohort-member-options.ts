/** The settings of this node's member of one cohort. */
import type { Members } from "../../core/cohort/messages.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../model/ids.ts";
import type { LogOptions } from "../log-options.ts";

export interface CohortMemberOptions {
  readonly self: NodeId;
  readonly seed: number;
  /** Sequence number of this cohort member among all members that the agent has created since it started. */
  readonly serial: number;
  readonly record: CohortRecord;
  readonly fleet: Members;
  readonly log: LogOptions;
  /**
   * True if the group was bootstrapped in this process. The member may then lead without an election when the
   * bootstrap node instructs it to.
   */
  readonly isBootstrapping: boolean;
}
