/**
 * Makes a host's restriction start at once, and end only by a change of its own. The leader predicts an entry's
 * effect by applying it to a copy of the state. Voters never parse hosts, because releases may parse them differently.
 */
import { isStopped } from "../../../model/deployment/replica-count.ts";
import { behindProblem } from "../../../model/fleet/protocol.ts";
import type { Sha256 } from "../../../model/history/chain.ts";
import { hostItemsOf } from "../../../model/ingress/claims.ts";
import {
  addsRestriction,
  hasRestriction,
  openingProblem,
  withRestrictionsOf,
} from "../../../model/ingress/restrictions.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { embeddedConfigOf } from "../../../model/storage/config.ts";
import { outdatedNodeNames, type KnownFleet } from "../fleet.ts";
import { applyCommand } from "../log/apply.ts";
import type { CohortCommand, UserChange } from "../log/commands.ts";
import { isServing, type CohortState } from "../state.ts";
import { waitingUpdate } from "../versions/held-update.ts";

/** The entries that may change the hosts or the version. A prediction is wrong while one of them is uncommitted. */
export const specChangeKinds = ["declare", "met", "undo", "restart", "configs", "failed", "awaited"] as const;

export function declaresHosts(change: UserChange): boolean {
  const declared = change.kind === "met" ? change.declared : change.kind === "declare" ? change : undefined;
  return declared !== undefined && hostItemsOf(declared.spec).length > 0;
}

/**
 * Returns the entry to log, with `restricted` if the hosts would otherwise lack a restriction, and with
 * `isUnconfirmed` if the entry adds a restriction or may keep an unconfirmed one.
 */
export function withRestrictions(
  state: CohortState,
  command: Extract<CohortCommand, { readonly requestId: string }>,
  fleet: KnownFleet,
  sha256: Sha256 | undefined,
): Outcome<CohortCommand, Problem> {
  if ((command.kind !== "declare" && command.kind !== "met") || !declaresHosts(command)) return ok(command);
  const { state: after, history } = applyCommand(state, command, state.index + 1, sha256);
  if (after.status !== "active" || after.requests.get(command.requestId)?.ok !== true) return ok(command);
  const isReplaced = after.templateHash !== state.templateHash;
  let { spec } = after;
  if (command.kind === "declare") {
    const isHeld = waitingUpdate(after) !== undefined;
    // A newer config or secret starts its version with a later entry, or has already failed.
    const hasNewConfig = (command.spec.template.configs ?? []).some(
      ({ name, setMs }) => setMs > (embeddedConfigOf(state.spec.template.configs, name)?.setMs ?? 0),
    );
    const isNewVersion = isReplaced || isHeld || hasNewConfig;
    const problem = openingProblem(state.spec, command.spec, { isNewVersion, isUpdating: isUpdating(state) });
    if (problem !== undefined) return refused(problem);
    if (isHeld) spec = withRestrictionsOf(spec, command.spec);
  } else if (command.declared !== undefined) {
    const isConflict = history.some(({ kind }) => kind === "conflict");
    if (isConflict) spec = withRestrictionsOf(spec, command.declared.spec);
    if (isConflict || isReplaced || isUpdating(state)) spec = withRestrictionsOf(spec, state.spec);
  }
  const behind = outdatedNodeNames(fleet, 7);
  const isPending = state.unconfirmedIndex !== undefined && hasRestriction(spec);
  const isUnconfirmed = isPending || (behind.length === 0 && addsRestriction(state.spec, spec));
  const flagged = isUnconfirmed ? { ...command, isUnconfirmed } : command;
  if (spec === after.spec || spec.programs === undefined) return ok(flagged);
  if (behind.length === 0) return ok({ ...flagged, restricted: spec.programs });
  // A merge cannot wait for the upgrade of the fleet.
  return command.kind === "met" ? ok(flagged) : refused(behindProblem(behind));
}

/** Returns whether another version serves, or may yet start or return. */
function isUpdating(state: CohortState): boolean {
  const { spec, templateHash, promises, rollout } = state;
  const isUnproven =
    rollout !== undefined &&
    rollout.former.length > 0 &&
    (rollout.isUnderWay || rollout.isPaused === true || isStopped(spec));
  const hasOthers = promises.values().some((one) => isServing(one) && one.templateHash !== templateHash);
  return waitingUpdate(state) !== undefined || isUnproven || hasOthers;
}
