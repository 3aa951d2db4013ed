/**
 * The flags of log entries. A log is replayed at every start, and all voters must compute the same state from it,
 * so a change in how an entry applies needs a flag. Stored logs have entries without these flags, and every release
 * applies such an entry in the old way. Therefore neither a flag nor the code for its absence may be removed.
 *
 * | flag               | entries            | an entry without the flag                                               |
 * |--------------------|--------------------|-------------------------------------------------------------------------|
 * | `keepsAdvice`      | all requests       | drops the suggested commands from the response and the history          |
 * | `checksEnds`       | all requests       | counts an unknown exit code as 0                                        |
 * | `skipsUsedNumbers` | all requests       | may compute a template hash that another lineage has already used       |
 * | `opensData`        | all requests       | scales up into the lowest slots, even if only higher ones have data     |
 * | `isUntried`        | a new version      | records the outgoing version as `ran` if half of its replicas are up    |
 * | `opensConflict`    | `met`, `hold`      | records a conflict only in the history                                  |
 * | `endsConflicts`    | users' changes     | leaves the open conflicts open                                          |
 * | `restatesSpec`     | `scale`, `declare` | uses no spec version if the spec is already as requested                |
 * | `prefers`          | `met`              | keeps this lineage's spec exactly if this lineage has changed it        |
 * | `restricted`       | `declare`, `met`   | adds no restriction of a held update or of another lineage to the hosts |
 * | `keepsRunning`     | `scale`, `declare` | removes the highest slots, even if only their replicas run              |
 * | `keepsVersion`     | `declare`          | starts no version history                                               |
 * | `endsFailure`      | `declare`          | leaves the last automatic rollback reported                             |
 * | `isUnconfirmed`    | `declare`, `met`   | leaves no restriction for the ingresses to confirm                      |
 * | `keepsCopies`      | `undo`             | also restores the former contents of configs and secrets                |
 * | `resetsOrder`      | `undo`, `failed`   | keeps `start-first`, although the restored template writes a new volume |
 * | `protectsData`     | `failed`, `award`  | rolls back, or awards only the earlier version during a pause           |
 * | `tiesBinds`        | `undo`, `failed`   | the same for a new host path                                            |
 * | `keepsLoaded`      | `configs`          | gives the new version no pins of loaded images                          |
 * | `comparesSettings` | `met`              | ignores differences in `update`, `job`, `application` and `guarantee`   |
 * | `keepsOutcomes`    | `met`              | records a conflicting version as `replaced`, even if that version ran   |
 * | `addsSlots`        | `met`              | adds no slots for the replicas of an `everywhere` deployment            |
 * | `keepsRuns`        | `met`              | keeps fewer runs of the other lineages                                  |
 * | `attempts`         | `met`              | takes neither the results nor the attempts of the other lineage's runs  |
 * | `keepsAttempts`    | `met`              | stops the attempts of the runs that this lineage cannot continue        |
 * | `keepsRuns`        | `move`             | releases a replica that runs once                                       |
 * | `fencesByEpoch`    | `locks`            | takes the first fence of an epoch from the wall clock                   |
 * | `isExact`          | `job-timeout`      | also applies all timeouts with earlier timestamps                       |
 * | `isUnstarted`      | `report`           | counts a returned try as broken instead of refused                      |
 * | `keepsCurrent`     | `storage`          | makes the other copy outdated at a `begin`                              |
 * | `staysCurrent`     | `storage`          | makes the `unusable` copy outdated                                      |
 *
 * The machine adds `keepsAdvice`, `restricted` and `isUnconfirmed`, the job controller adds `isExact`, the replica controller adds `protectsData`,
 * and a replica's node adds the last three. The functions below add the others. Each flag has a replay test in `entry-flags.test.ts`, or is named in its header.
 * A new flag may be logged only once `outdatedNodeNames` is empty for its protocol version.
 */
import { numberInHash } from "../../../model/deployment/spec-version.ts";
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import type { RequestStamp, UserChange } from "./commands.ts";
import type { LocksChange } from "../locks/apply-locks.ts";
import { withoutOtherContents, withoutRotation } from "../lineages/rotated-configs.ts";
import { isProgramName } from "../../../model/permissions/program.ts";
import { hasVersion } from "../lineages/conflicts.ts";
import { preferredSpec, restatesSpec } from "../lineages/precedence.ts";
import { hasUnknownEnd, type CohortState } from "../state.ts";
import { declaredHash } from "../versions/running-version.ts";
import { outdatedNodeNames, type KnownFleet } from "../fleet.ts";
import { isWantedSlot } from "../slots.ts";

/** Kinds of change that may put the next `specVersion` into a template hash. */
const hashingKinds: ReadonlySet<UserChange["kind"]> = new Set(["configs", "declare", "restart", "undo"]);

const endingKinds: ReadonlySet<UserChange["kind"]> = new Set([
  "declare",
  "scale",
  "restart",
  "undo",
  "pause",
  "resume",
]);

/** Returns the change with its flags. */
export function asLogged(
  change: UserChange,
  state: CohortState | undefined,
  fleet: KnownFleet,
): UserChange & Pick<RequestStamp, "checksEnds" | "skipsUsedNumbers" | "opensData"> {
  const hasUnknownEnds = state?.promises.values().some(hasUnknownEnd) === true;
  const mayReuseNumber =
    state !== undefined &&
    numberInHash(state.templateHash) > state.specVersion &&
    hashingKinds.has(change.kind);
  const hasUnusedData = state?.homes.keys().some((slot) => !isWantedSlot(state, slot)) === true;
  const flags = {
    ...(hasUnusedData && outdatedNodeNames(fleet, 7).length === 0 ? ({ opensData: true } as const) : {}),
    ...(hasUnknownEnds ? ({ checksEnds: true } as const) : {}),
    ...(mayReuseNumber ? ({ skipsUsedNumbers: true } as const) : {}),
  };
  if (change.kind === "met" && state !== undefined) {
    const slots = isEverywhere(state.spec.place) ? ({ addsSlots: true } as const) : {};
    const isUpgraded = outdatedNodeNames(fleet, 7).length === 0;
    const runs =
      state.job && ({ keepsRuns: true, ...(isUpgraded && ({ keepsAttempts: true } as const)) } as const);
    const met = {
      ...withoutRotation(withoutOtherContents(isUpgraded ? change : withoutAttempts(change), state), state),
      ...flags,
      ...slots,
      ...runs,
    };
    return met.declared === undefined ? met : { ...met, comparesSettings: true, keepsOutcomes: true };
  }
  if (change.kind === "configs") return { ...change, ...flags, keepsLoaded: true };
  if (change.kind === "move" && change.stage === "moved") return { ...change, ...flags, keepsRuns: true };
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

/** Returns the flag of a change that may replace a version before the end of its trial. */
export function trialFlag(
  { kind }: Pick<UserChange, "kind"> | { readonly kind: "awaited" },
  isUntried: boolean,
  fleet: KnownFleet,
): Pick<RequestStamp, "isUntried"> {
  const mayReplace = kind === "awaited" || hashingKinds.has(kind);
  return isUntried && mayReplace && outdatedNodeNames(fleet, 7).length === 0 ? { isUntried } : {};
}

/** Returns the flags that open, decide and end conflicts. */
export function conflictFlags(
  change: UserChange,
  state: CohortState | undefined,
  context: { readonly fleet: KnownFleet; readonly by: string | undefined },
): Pick<RequestStamp, "opensConflict" | "endsConflicts" | "restatesSpec"> & {
  readonly prefers?: "own" | "other";
} {
  if (state === undefined) return {};
  const ending = endsConflicts(state, change, context.by) ? ({ endsConflicts: true } as const) : {};
  if (outdatedNodeNames(context.fleet, 7).length > 0) return ending;
  if (change.kind === "met" && change.declared !== undefined) {
    const prefers = change.handover && preferredSpec(state, change.declared, change.from);
    return { opensConflict: true, ...(prefers && { prefers }) };
  }
  if (change.kind === "hold" && change.discarded !== undefined) return { opensConflict: true };
  return { ...ending, ...(restatesSpec(state, change, context) && { restatesSpec: true }) };
}

/**
 * Returns whether the request deals with the open conflicts. A user's request does so even if it changes nothing.
 * A program such as GitOps applies old versions again by itself, so only its new versions count.
 */
function endsConflicts(state: CohortState, change: UserChange, by: string | undefined): boolean {
  if (state.conflicts === undefined || !endingKinds.has(change.kind)) return false;
  return !isProgramName(by) || (change.kind === "declare" && !hasVersion(state, change.templateHash));
}

/** The losing lineage's node adds `attempts`, which a voter on an older release would ignore. */
function withoutAttempts<Met extends Extract<UserChange, { kind: "met" }>>(change: Met): Met {
  if (change.declared === undefined) return change;
  const { attempts: _attempts, ...declared } = change.declared;
  return { ...change, declared };
}

/** Returns the flags of a rollback that must check whether `start-first` suits the restored template. */
export function rollbackFlags(
  state: CohortState | undefined,
  fleet: KnownFleet,
): { readonly resetsOrder?: true; readonly tiesBinds?: true } {
  if (state?.spec.update?.order !== "start-first") return {};
  return { resetsOrder: true, ...(outdatedNodeNames(fleet, 7).length === 0 && { tiesBinds: true }) };
}

/** Returns the change of locks with its flag, which only the first such entry of an epoch needs. */
export function withLockFlags(change: LocksChange, { locks, epoch }: CohortState): LocksChange {
  return locks?.epoch === epoch ? change : { ...change, fencesByEpoch: true };
}
