/**
 * The flags that the leader adds to a user's change before the change enters the log. Each flag opts into
 * newer behavior. Entries from older releases lack the flags, so replaying those entries gives the same state
 * as before.
 */
import { numberInHash } from "../../../model/deployment/spec-version.ts";
import {
  buildLoadsSince,
  discardedChangesSince,
  epochFencesSince,
  handoverSince,
  keptOutcomesSince,
  keptRunsSince,
  orderResetsSince,
} from "../../../model/fleet/protocol.ts";
import { outdatedNodeNames, type KnownFleet } from "../fleet.ts";
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { CohortCommand, RequestStamp, UserChange } from "./commands.ts";
import type { LocksChange } from "../locks/apply-locks.ts";
import { withoutRotation } from "../lineages/rotated-configs.ts";
import { hasUnknownEnd, type CohortState } from "../state.ts";
import { declaredHash } from "../versions/running-version.ts";

/** Kinds of change that may put the next `specVersion` into a template hash. */
const hashingKinds: ReadonlySet<UserChange["kind"]> = new Set(["configs", "declare", "restart", "undo"]);

/** Returns the change with its flags. */
export function asLogged(
  change: UserChange,
  state: CohortState | undefined,
  fleet?: KnownFleet,
): UserChange & Pick<RequestStamp, "checksEnds" | "skipsUsedNumbers"> {
  const hasUnknownEnds = state?.promises.values().some(hasUnknownEnd) === true;
  const mayReuseNumber =
    state !== undefined &&
    numberInHash(state.templateHash) > state.specVersion &&
    hashingKinds.has(change.kind);
  const flags = {
    ...(hasUnknownEnds ? ({ checksEnds: true } as const) : {}),
    ...(mayReuseNumber ? ({ skipsUsedNumbers: true } as const) : {}),
  };
  const allSupport = (version: number): boolean =>
    fleet !== undefined && outdatedNodeNames(fleet, version).length === 0;
  if (change.kind === "met" && state !== undefined) {
    const slots = isEverywhere(state.spec.place) ? ({ addsSlots: true } as const) : {};
    const { handover, ...merge } = withoutRotation(change, state);
    const identified = allSupport(handoverSince) ? omitUndefined({ handover }) : {};
    const runs = state.job && allSupport(keptRunsSince) ? ({ keepsRuns: true } as const) : {};
    const met = { ...merge, ...flags, ...slots, ...identified, ...runs };
    if (met.declared === undefined) return met;
    return { ...met, comparesSettings: true, ...(allSupport(keptOutcomesSince) && { keepsOutcomes: true }) };
  }
  if (change.kind === "hold" && !allSupport(discardedChangesSince))
    return { kind: "hold", epoch: change.epoch, ...flags };
  if (change.kind === "configs" && allSupport(buildLoadsSince))
    return { ...change, ...flags, keepsLoaded: true };
  if (change.kind === "move" && change.stage === "moved" && allSupport(keptRunsSince))
    return { ...change, ...flags, keepsRuns: true };
  if (change.kind === "undo")
    return { ...change, ...flags, keepsCopies: true, ...rollbackFlags(state, fleet) };
  if (change.kind !== "scale" && change.kind !== "declare") return { ...change, ...flags };
  const replicas = change.kind === "scale" ? change.replicas : change.spec.replicas;
  const smaller = replicas < (state?.spec.replicas ?? 0) ? ({ keepsRunning: true } as const) : {};
  if (change.kind === "scale") return { ...change, ...flags, ...smaller };
  return {
    ...change,
    ...flags,
    ...smaller,
    ...(state === undefined ? {} : { templateHash: declaredHash(state, change) }),
    ...(state?.rollout?.failure === undefined ? {} : { endsFailure: true }),
    keepsVersion: true,
  };
}

/** Returns the flag of a rollback that must check whether `start-first` suits the restored template. */
export function rollbackFlags(
  state: CohortState | undefined,
  fleet: KnownFleet | undefined,
): { readonly resetsOrder?: true } {
  if (state?.spec.update?.order !== "start-first" || fleet === undefined) return {};
  return outdatedNodeNames(fleet, orderResetsSince).length === 0 ? { resetsOrder: true } : {};
}

/** Returns the change of locks with its flag, which only the first such entry of an epoch needs. */
export function withLockFlags(
  change: LocksChange,
  { locks, epoch }: CohortState,
  fleet: KnownFleet,
): LocksChange {
  const isFlagged = locks?.epoch !== epoch && outdatedNodeNames(fleet, epochFencesSince).length === 0;
  return isFlagged ? { ...change, fencesByEpoch: true } : change;
}

/** Returns true if 0.4.0, which drops a field of the entry, would compute another state from it after a downgrade. */
export function needsSnapshot(command: CohortCommand): boolean {
  if (command.kind === "steward") return command.gap !== undefined;
  if (command.kind === "undo" || command.kind === "failed") return command.resetsOrder === true;
  if (command.kind === "locks") return command.fencesByEpoch === true;
  if (command.kind === "move") return command.keepsRuns === true;
  if (command.kind === "met") return command.keepsRuns === true || command.keepsOutcomes === true;
  if (command.kind === "report")
    return command.batches.some(({ reports }) => reports.some(({ isUnstarted }) => isUnstarted));
  return command.kind === "hold" && command.discarded !== undefined;
}
