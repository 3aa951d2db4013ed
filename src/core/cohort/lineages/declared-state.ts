/**
 * Rebuilds a cohort's state from the spec in its cohort record, when the Raft members are dead or have
 * lost their data.
 */
import { defined } from "../../../model/assert.ts";
import { isSameOrSuccessor } from "../../../model/cohort/ancestry.ts";
import type { CohortRecord, Fallback } from "../../../model/cohort/cohort-record.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import type { NodeId } from "../../../model/ids.ts";
import { pinsField } from "../../../model/images/pin.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { UserChange } from "../log/commands.ts";
import { initialCohortState } from "../bootstrap.ts";
import type { CohortState } from "../state.ts";
import { wantedSlots } from "../slots.ts";

/**
 * Returns the state that the cohort record preserves, or undefined if the record has no declaration.
 * `marksRecovery` requires that all nodes have protocol 7.
 */
export function declaredState(record: CohortRecord, marksRecovery = true): CohortState | undefined {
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
    // The record does not say whether the replicas ran, so a service's version is tried again.
    rollout: {
      version: 1,
      declaredMs,
      former: [],
      ...(marksRecovery && spec.job === undefined
        ? { isUnderWay: true, isRecovered: true }
        : { isUnderWay: false }),
    },
    ...(declaration.fallback === undefined ? {} : onTrial(state, declaration.fallback)),
    ...(spec.ordinals === "ordered" && { startedSlots: wantedSlots(state) }),
    ...omitUndefined({
      series: record.series,
      priorLine: record.priorLine,
      unnamedData: declaration.unnamedData,
      unconfirmedIndex: declaration.isUnconfirmed && state.index,
    }),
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
 * Returns the log entry that merges a deletion into a live lineage of the same deployment, whose record has outranked
 * the tombstone. The entry deletes the deployment, or records a conflict if that lineage has changed the spec.
 */
export function lateDeletionOf(
  tombstone: CohortRecord,
  winner: CohortRecord,
  node: NodeId,
): UserChange | undefined {
  if (!tombstone.deleted || winner.deleted || !isSameOrSuccessor(tombstone, winner)) return undefined;
  const { namespace, name, group, ancestry: { line } = { line: [] } } = tombstone;
  const known = [...line, ...(winner.ancestry?.line ?? [])].map(({ specVersion }) => specVersion);
  // A record's version exceeds its spec version, and so every change that the winner has merged from that lineage.
  if (group !== winner.group) known.push(tombstone.version);
  const from = { group, specVersion: Math.max(0, ...known) + 1, line };
  // A tombstone has no spec, and the merge of a deletion uses only the name.
  const spec = { namespace, name, replicas: 0, template: singleContainer({ image: "deleted" }) };
  return {
    kind: "met",
    node,
    from,
    declared: { spec, templateHash: "0".repeat(64), isDeleted: true },
    held: [],
  };
}
