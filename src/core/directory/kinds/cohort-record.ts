/** The record kind for a deployment's cohort record, keyed by deployment ID. */
import { isSameOrSuccessor } from "../../../model/cohort/ancestry.ts";
import { isRunName } from "../../../model/deployment/run-name.ts";
import { compareCohortRecords, type CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { cohortRecordSchema } from "../../../wire/schemas/domain.ts";
import { compareText, type Kind } from "./kind.ts";

export const cohortRecord: Kind<CohortRecord> = {
  schema: cohortRecordSchema,
  name: () => "",
  merge(a, b) {
    const order =
      compareCohortRecords(a, b) ||
      compareText(text(a), text(b)) ||
      Number(a.declaration !== undefined) - Number(b.declaration !== undefined) ||
      Number(a.series !== undefined) - Number(b.series !== undefined) ||
      Number(a.requests !== undefined) - Number(b.requests !== undefined);
    return order >= 0 ? a : b;
  },
  text,
  fault: ({ deployment }, key) =>
    deployment === key ? undefined : "the cohort record belongs to another deployment",
  isTombstone: ({ deleted }) => deleted,
  isOneOff: ({ name }) => isRunName(name),
  deletes: isSameOrSuccessor,
  creation: ({ epoch, group }) => ({ epoch, lineage: group }),
};

/**
 * Returns the canonical text, independent of field order. The omitted fields are part of the protocol,
 * because all nodes must compute the same hash. Omitting `declaration` hides no
 * difference, since the record's `version` determines that field.
 */
function text({
  declaration: _declaration,
  ancestry: _ancestry,
  documentName: _documentName,
  programNames: _programNames,
  longestLeaseMs: _longestLeaseMs,
  series: _series,
  priorLine: _priorLine,
  requests: _requests,
  ...rest
}: CohortRecord): string {
  return JSON.stringify(Object.entries(rest).sort(([a], [b]) => compareText(a, b)));
}
