/** Builds the cohort record that a cohort stores on its directory nodes. */
import { withoutOutput } from "../../model/jobs/job-state.ts";
import type { CohortRecord, RecordDeclaration, Fallback } from "../../model/cohort/cohort-record.ts";
import { pinsField } from "../../model/images/pin.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { type CohortState, longestLeaseMs } from "./state.ts";
import { requestsToInherit } from "./lineages/inherited-requests.ts";
import { isReturn, lastThatRan } from "./versions/versions.ts";
import { documentNameField } from "../../model/storage/document-cohort.ts";

/**
 * Maximum length of a declaration as JSON, in characters. A larger declaration is left out of the cohort
 * record, and is stored only by the cohort's Raft members.
 */
const declarationMax = 128 * 1024;

export function versionWithDeclaration({ charterVersion: recordVersion, specVersion }: CohortState): number {
  return recordVersion + specVersion;
}

/**
 * Returns the cohort record with the declaration, from which the cohort can be recovered after quorum
 * loss. The record's version also counts spec changes.
 */
export function recordWithDeclaration(state: CohortState): CohortRecord {
  const record = cohortRecordOf(state);
  const { relations } = state;
  const { first, line = [] } = relations ?? {};
  const declaration = state.status === "active" ? declarationFromState(state) : undefined;
  const programNames =
    record.deleted || declaration !== undefined ? [] : Object.keys(state.spec.programs ?? {});
  return {
    ...record,
    version: versionWithDeclaration(state),
    ...(relations === undefined ? {} : { ancestry: first === undefined ? { line } : { first, line } }),
    ...omitUndefined({ declaration, longestLeaseMs: record.deleted ? longestLeaseMs(state) : undefined }),
    ...(record.deleted && { requests: requestsToInherit(state) }),
    ...(programNames.length === 0 ? {} : { programNames }),
  };
}

/** Returns the declaration for the cohort record, or undefined if the spec is too large. */
export function declarationFromState(state: CohortState): RecordDeclaration | undefined {
  const { job, unnamedData, ...rest } = state;
  const flag = state.unconfirmedIndex !== undefined && ({ isUnconfirmed: true } as const);
  const bare = declarationIfSmall({ ...rest, ...flag, pins: state.pins.get(state.templateHash) ?? [] });
  const declaration = bare && { ...bare, ...omitUndefined({ job: job && withoutOutput(job), unnamedData }) };
  const fallback = fallbackOf(state);
  if (declaration === undefined || fallback === undefined) return declaration;
  const withFallback = { ...declaration, fallback };
  return JSON.stringify(withFallback).length <= declarationMax ? withFallback : declaration;
}

/**
 * Returns the version to roll back to if the update in progress fails.
 *
 * The fallback is omitted without pins. Every release must keep that rule, because the fallback is part of the
 * cohort record, which all voters must compute identically.
 */
export function fallbackOf({
  rollout,
  templateHash,
  pins,
}: Pick<CohortState, "rollout" | "templateHash" | "pins">): Fallback | undefined {
  const ran = lastThatRan(rollout);
  if (rollout?.isUnderWay !== true || ran === undefined || pins.size === 0) return undefined;
  if (isReturn(rollout, templateHash)) return undefined;
  return {
    version: ran.version,
    declaredMs: ran.declaredMs,
    templateHash: ran.templateHash,
    template: ran.template,
    ...omitUndefined({ exposure: ran.exposure }),
    ...pinsField(pins.get(ran.templateHash)),
    successor: { version: rollout.version, declaredMs: rollout.declaredMs },
  };
}

/**
 * Returns only the fields of a declaration, or undefined if the spec is too large. Needs no `CohortState`,
 * and so also works before the cohort exists.
 */
export function declarationIfSmall(given: RecordDeclaration): RecordDeclaration | undefined {
  const { spec, templateHash, pins, specVersion, declaredMs, isUnconfirmed } = given;
  // Avoid serializing a large document only to measure it.
  if ((spec.template.document?.length ?? 0) > declarationMax) return undefined;
  if (JSON.stringify(spec).length > declarationMax) return undefined;
  const flag = omitUndefined({ isUnconfirmed });
  return { spec, templateHash, ...pinsField(pins), specVersion, declaredMs, ...flag };
}

/** Returns the cohort record through which the fleet finds this cohort. */
function cohortRecordOf(state: CohortState): CohortRecord {
  return {
    deployment: state.deployment,
    namespace: state.spec.namespace,
    name: state.spec.name,
    ...documentNameField(state.spec),
    group: state.group,
    epoch: state.epoch,
    version: state.charterVersion,
    founder: state.founder,
    voters: state.voters,
    deleted: state.status !== "active",
    ...omitUndefined({ series: state.series, priorLine: state.priorLine }),
  };
}
