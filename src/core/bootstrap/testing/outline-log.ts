/**
 * A simplified cohort log, with the fields that `RecoveryMachine` sees and the specs that the log has
 * accepted.
 */
import {
  branchOf,
  commonVersion,
  withMerged,
  lineAfter,
  type BranchState,
} from "../../../model/cohort/ancestry.ts";
import { defined } from "../../../model/assert.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { groupIdOf, type NodeId } from "../../../model/ids.ts";
import type { CohortRef } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { LineageChange, LineageState } from "../recovery/protocol.ts";

export const deployment = "d".repeat(32);

export interface OutlineLog extends BranchState {
  readonly term: number;
  readonly index: number;
  readonly epoch: number;
  readonly founder: NodeId;
  readonly voters: readonly NodeId[];
  /** Specs are distinguished by their replica count. */
  readonly spec: DeploymentSpec;
  /** The replica counts of all specs that the log has recorded, including conflicting ones. */
  readonly taken: readonly number[];
}

export function firstLog(voters: readonly NodeId[], isExclusive = false): OutlineLog {
  const template = singleContainer({ image: "web" }, { stopTimeoutMs: 0 });
  const guarantee = isExclusive ? ({ guarantee: "exclusive" } as const) : {};
  return {
    ...{ group: groupIdOf(deployment, 1, "a0000000"), term: 1, index: 1, epoch: 1 },
    ...{ founder: defined(voters[0], "a voter"), voters, status: "active", relations: undefined },
    spec: { namespace: "default", name: "web", replicas: 1, template, ...guarantee },
    specVersion: 1,
    taken: [1],
  };
}

export function cohortRecordOf(log: OutlineLog): CohortRecord {
  const { group, epoch, founder, voters, spec, specVersion, relations, index } = log;
  const deleted = log.status !== "active";
  return {
    ...{
      deployment,
      namespace: "default",
      name: "web",
      group,
      epoch,
      founder,
      voters,
      deleted,
      version: index,
    },
    ...omitUndefined({ ancestry: relations }),
    ...(deleted ? {} : { declaration: { spec, specVersion, templateHash: "t", declaredMs: 0 } }),
  };
}

export function stateOf(log: OutlineLog): LineageState {
  return { ...log, record: cohortRecordOf(log) };
}

export function cohortRefOf({ group, epoch, founder, voters, term, relations }: OutlineLog): CohortRef {
  const first = relations?.first === undefined ? {} : { first: relations.first };
  return { deployment, group, epoch, founder, voters, term, ...first };
}

/** Builds a log from a cohort record. */
export function declaredLog({
  group,
  epoch,
  founder,
  voters,
  ancestry,
  declaration,
}: CohortRecord): OutlineLog {
  const { spec, specVersion } = defined(declaration, "the record's spec");
  const relations = ancestry === undefined ? undefined : { ...ancestry, met: [] };
  return { ...firstLog(voters), group, epoch, founder, relations, spec, specVersion, taken: [spec.replicas] };
}

export function declared(log: OutlineLog, replicas: number): OutlineLog {
  const spec = { ...log.spec, replicas };
  return { ...log, spec, specVersion: log.specVersion + 1, taken: [...log.taken, replicas] };
}

export function changed(log: OutlineLog, change: LineageChange): OutlineLog {
  if (change.kind === "delete") return { ...log, status: "deleted" };
  const { line = [], met = [] } = log.relations ?? {};
  return change.epoch > log.epoch ? { ...log, epoch: change.epoch, relations: { line, met } } : log;
}

/**
 * Merges `other` into `log`. A spec change made only in `other` is applied. If both logs changed the spec,
 * the spec of `other` is only added to `taken`.
 */
export function afterMerge(log: OutlineLog, other: OutlineLog): OutlineLog {
  const from = branchOf(other);
  const common = commonVersion(branchOf(log), from);
  const noted = {
    ...log,
    relations: withMerged(log.relations, { group: from.group, specVersion: from.specVersion }),
    taken: [...log.taken, other.spec.replicas],
  };
  if (from.specVersion <= common || log.specVersion > common) return noted;
  return other.status === "active" ? declared(noted, other.spec.replicas) : { ...noted, status: "deleted" };
}

export function recoveredLog(left: OutlineLog, voters: readonly NodeId[], lineage: string): OutlineLog {
  const { group, epoch, founder, relations } = left;
  const first = relations?.first ?? { group, epoch, founder };
  return {
    ...{ ...left, group: groupIdOf(deployment, epoch + 1, lineage), epoch: epoch + 1, term: 1, index: 1 },
    ...{ founder: defined(voters[0], "a voter"), voters },
    relations: { first, line: lineAfter(branchOf(left)), met: relations?.met ?? [] },
  };
}
