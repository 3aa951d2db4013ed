/**
 * Rebuilds a cohort's state from the spec in its cohort record, when the Raft members are dead or have
 * lost their data.
 */
import { defined } from "../../../model/assert.ts";
import type { CohortRecord, Fallback } from "../../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../../model/ids.ts";
import { pinsField } from "../../../model/images/pin.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { UserChange } from "../log/commands.ts";
import { initialCohortState } from "../bootstrap.ts";
import type { CohortState } from "../state.ts";
import { wantedSlots } from "../slots.ts";

/** Returns the state that the cohort record preserves, or undefined if the record has no declaration. */
export function declaredState(record: CohortRecord): CohortState | undefined {
  const { group, deployment, epoch, founder, voters, declaration, ancestry } = record;
  if (declaration === undefined) return undefined;
  const { spec, templateHash, specVersion, declaredMs } = declaration;
  const state = initialCohortState({
    group,
    deployment,
    epoch,
    founder,
    voters,
    spec,
    templateHash,
    ...pinsField(declaration.pins),
    requestId: "declared",
    atMs: declaredMs,
    hasBegun: true,
  });
  return {
    ...state,
    ...(declaration.fallback === undefined ? {} : onTrial(state, declaration.fallback)),
    ...(spec.ordinals === "ordered" && { startedSlots: wantedSlots(state) }),
    ...omitUndefined({ series: record.series }),
    specVersion,
    job: declaration.job ?? state.job,
    requests: new Map(),
    relations: ancestry === undefined ? undefined : { ...ancestry, met: [] },
  };
}

/** Returns the rollout state in which the declared version rolls back to `fallback` if it fails. */
function onTrial(state: CohortState, fallback: Fallback): Pick<CohortState, "rollout" | "pins"> {
  const { successor, pins, ...ran } = fallback;
  return {
    rollout: { ...successor, isUnderWay: true, former: [{ ...ran, outcome: "ran" }] },
    pins: pins === undefined ? state.pins : new Map([...state.pins, [ran.templateHash, pins]]),
  };
}

/**
 * Returns the log entry that restores the cohort record's spec, or the deployment's deletion, in a cohort
 * whose log has lost that change (see `lacksDeclared`).
 */
export function restoreChangeOf(record: CohortRecord, node: NodeId): UserChange {
  const { group, deleted } = record;
  if (deleted) return { kind: "delete" };
  const declaration = defined(record.declaration, "the declaration in the cohort record");
  const { spec, templateHash, specVersion } = declaration;
  const from = { group, specVersion, line: [] };
  return {
    kind: "met",
    node,
    from,
    declared: { spec, templateHash, ...pinsField(declaration.pins), isDeleted: false },
    held: [],
  };
}

/**
 * Returns the log entry that merges the deletion of a recovered cohort into its live ancestor, unless the ancestor's
 * spec has changed since the recovery. The leader checks that again when it applies the entry.
 */
export function lateDeletionOf(
  { group, deleted, ancestry: { line } = { line: [] } }: CohortRecord,
  ancestor: CohortRecord,
  node: NodeId,
): UserChange | undefined {
  const { declaration } = ancestor;
  const common = line.find((one) => one.group === ancestor.group)?.specVersion ?? 0;
  if (!deleted || declaration === undefined || declaration.specVersion > common) return undefined;
  const from = { group, specVersion: Math.max(...line.map(({ specVersion }) => specVersion)) + 1, line };
  const { spec, templateHash } = declaration;
  return { kind: "met", node, from, declared: { spec, templateHash, isDeleted: true }, held: [] };
}
