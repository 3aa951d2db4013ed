/**
 * Finds the exceptions to the rule that the winning lineage keeps its spec if both lineages have changed it, and
 * otherwise adopts the other's (rule R11 in docs/internals/protocols/bootstrap.md).
 */
import { isCause } from "../../../model/causes/parse.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { branchOf, commonVersion, type Branch } from "../../../model/cohort/ancestry.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { referenceWith, type Pin } from "../../../model/images/pin.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { isProgramName } from "../../../model/permissions/program.ts";
import type { KnownFleet } from "../fleet.ts";
import type { OtherDeclaration, UserChange } from "../log/commands.ts";
import type { CohortState } from "../state.ts";
import { hasNewerData } from "../versions/newer-data.ts";

const specChanges = [
  "created",
  "settings-changed",
  "scaled",
  "new-version",
  "restart",
  "new-image",
  "rollback",
] as const;

const reactions: ReadonlySet<string> = new Set(["awarded", "replacing", "releasing"]);

/**
 * Returns the facts about a lineage's past that the winner's leader needs. If the winner was recovered from this
 * lineage (`isAncestor`), a change that may never have been committed has no time, so it loses whatever the clocks say.
 */
export function precedenceFacts(
  state: CohortState,
  isAncestor = false,
): Pick<OtherDeclaration, "changedMs" | "replacedImages"> {
  const replacedImages = (state.rollout?.former ?? [])
    .filter((former) => former.outcome !== "failed" && hasNewerData(state, former))
    .map(({ template, templateHash }) => imagesKey(template, state.pins.get(templateHash)))
    .filter((images) => images !== currentImages(state));
  const at = state.history.findLastIndex(isUserChange);
  // A leader acts only on a committed change.
  const next = state.history.slice(at).find(({ kind }) => kind === "steward" || reactions.has(kind));
  const isDoubtful = isAncestor && (next === undefined || next.kind === "steward");
  return {
    ...omitUndefined({ changedMs: isDoubtful ? undefined : state.history[at]?.atMs }),
    ...(replacedImages.length > 0 && { replacedImages }),
  };
}

/** Returns whose spec must stay, or undefined if the usual rule decides. `other` is the spec of the lineage `from`. */
export function preferredSpec(
  state: CohortState,
  other: OtherDeclaration,
  from: Branch,
): "own" | "other" | undefined {
  if (other.isDeleted) return undefined;
  const { changedMs = -Infinity, replacedImages = [] } = precedenceFacts(state);
  const isOtherOlder = replacedImages.includes(imagesKey(other.spec.template, other.pins));
  const isOwnOlder = other.replacedImages?.includes(currentImages(state)) === true;
  if (isOtherOlder !== isOwnOlder) return isOwnOlder ? "other" : "own";
  // The creation with the higher rank wins over the other one.
  if (commonVersion(branchOf(state), from) === 0) return undefined;
  // After an election, the voters may have been off in between, and the change may never have been acknowledged.
  const last = state.history.findLast(
    (one) => one.kind === "steward" || one.kind === "founded" || isUserChange(one),
  );
  const isInterrupted = last === undefined || !isUserChange(last);
  const isAncestor = state.relations?.line.some((one) => one.group === from.group) === true;
  const isShared = state.history.some(({ atMs }) => atMs === other.changedMs);
  const isLater = !isShared && (other.changedMs ?? -Infinity) > changedMs;
  return (isInterrupted || isAncestor) && isLater ? "other" : undefined;
}

function isUserChange({ actor, cause }: HistoryEvent): boolean {
  return actor === "user" && isCause(cause, ...specChanges);
}

/**
 * Returns whether a user's request must count as a change even if the spec is already as requested. Lost voters may
 * have another spec, which the merge would otherwise adopt without a conflict.
 */
export function restatesSpec(
  { relations, specVersion }: CohortState,
  { kind }: UserChange,
  { fleet, by }: { readonly fleet: KnownFleet; readonly by: string | undefined },
): boolean {
  const ancestor = relations?.line.at(-1);
  if ((kind !== "scale" && kind !== "declare") || isProgramName(by) || ancestor === undefined) return false;
  // A minority accepts an unchanged spec without a confirmation.
  if (fleet.isMinority === true) return false;
  return specVersion <= ancestor.specVersion && (ancestor.voters ?? []).some((node) => fleet.dead.has(node));
}

function currentImages({ spec, pins, templateHash }: CohortState): string {
  return imagesKey(spec.template, pins.get(templateHash));
}

function imagesKey(
  { initContainers, containers }: ReplicaTemplate,
  pins: readonly Pin[] | undefined,
): string {
  return [...initContainers, ...containers].map(({ image }) => referenceWith(pins, image)).join(" ");
}
