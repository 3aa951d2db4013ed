/**
 * A held update: an update that waits for new versions of the deployments in its `after` list (invariant H30
 * in docs/internals/protocols/cohort.md). The new spec is stored separately, and is applied once those
 * deployments meet their conditions. Until then the leader reconciles only the old version.
 */
import { causeText, joinCauses, type Cause } from "../../../model/causes/cause.ts";
import type { DeploymentName } from "../../../model/ids.ts";
import { formatReached, formatWaiting, type Dependencies } from "../../../model/deployment/start-order.ts";
import { formatImages } from "../../../model/deployment/template.ts";
import { isSameAwaited, type AwaitedVersions } from "../../../model/deployment/update-order.ts";
import type { LeaderChange } from "../log/commands.ts";
import { note, type Draft } from "../log/draft.ts";
import { firstRollout } from "../log/spec-change.ts";
import type { CohortState, HeldUpdate } from "../state.ts";
import { formatVersion } from "./apply-rollout.ts";
import { addPins } from "./pins.ts";
import { boundedVersions, type FormerVersion } from "./versions.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";

type Holding = Pick<CohortState, "heldUpdate" | "awaitedVersions">;

/** Returns the held update, or undefined if there is none or it was cancelled. */
export function waitingUpdate({ heldUpdate }: Pick<Holding, "heldUpdate">): HeldUpdate | undefined {
  return heldUpdate?.failure === undefined ? heldUpdate : undefined;
}

/** Returns the conditions that the held update still waits for. */
export function heldFor(state: Holding): Dependencies {
  const after = Object.entries(waitingUpdate(state)?.spec.after ?? {});
  return Object.fromEntries(after.filter(([name]) => state.awaitedVersions[name] !== undefined));
}

export function holdUpdate(draft: Draft, update: Omit<HeldUpdate, "declaredMs" | "reasons">): void {
  draft.heldUpdate = { ...update, declaredMs: draft.atMs, reasons: [] };
  const reasons = Object.entries(heldFor(draft)).map((one) => formatWaiting(...one));
  draft.heldUpdate = { ...draft.heldUpdate, reasons };
  note(draft, {
    kind: "held",
    cause: causeText("update-held", { images: imagesOf(draft.heldUpdate), reasons: joinCauses(reasons) }),
  });
}

/**
 * Drops the held update, and returns whether one was waiting. Omit `why` if a new spec replaces the update
 * and adds its own history event.
 */
export function dropUpdate(draft: Draft, why?: Cause): boolean {
  const waiting = waitingUpdate(draft);
  if (draft.heldUpdate !== undefined) draft.awaitedVersions = {};
  draft.heldUpdate = undefined;
  if (waiting === undefined) return false;
  if (why !== undefined)
    note(draft, {
      kind: "held",
      cause: causeText("update-dropped", { images: imagesOf(waiting), cause: why }),
    });
  return true;
}

/**
 * Records the dependencies' progress. Returns the update once all conditions are met, for the caller to
 * apply.
 */
export function applyAwaited(
  draft: Draft,
  { versions, reached, reasons, failure }: Extract<LeaderChange, { readonly kind: "awaited" }>,
): HeldUpdate | undefined {
  const update = waitingUpdate(draft);
  if (update === undefined || !areSame(versions, draft.awaitedVersions)) return undefined;
  if (failure !== undefined) {
    cancelUpdate(draft, update, failure);
    return undefined;
  }
  const seen = Object.entries(heldFor(draft)).filter(([name]) => reached.includes(name));
  draft.awaitedVersions = withoutNames(draft.awaitedVersions, reached);
  const isFree = Object.keys(draft.awaitedVersions).length === 0;
  draft.heldUpdate = isFree ? undefined : { ...update, reasons };
  const news = joinCauses([...seen.map((one) => formatReached(...one)), ...reasons]);
  note(draft, {
    kind: "held",
    cause: causeText(isFree ? "update-continues" : "update-still-held", {
      images: imagesOf(update),
      reasons: news,
    }),
  });
  return isFree ? update : undefined;
}

function withoutNames(versions: AwaitedVersions, names: readonly DeploymentName[]): AwaitedVersions {
  return Object.fromEntries(Object.entries(versions).filter(([name]) => !names.includes(name)));
}

function areSame(some: AwaitedVersions, others: AwaitedVersions): boolean {
  return Object.keys({ ...some, ...others }).every((name) => isSameAwaited(some[name], others[name]));
}

/** Cancels a held update. The current version's rollout may still be in progress and is not affected. */
export function cancelUpdate(draft: Draft, update: HeldUpdate, cause: Cause): void {
  const { templateHash, declaredMs, spec, pins } = update;
  const rollout = draft.rollout ?? firstRollout(draft);
  draft.specVersion += 1;
  const version = draft.specVersion;
  const about = {
    version,
    declaredMs,
    templateHash,
    template: spec.template,
    ...omitUndefined({ exposure: spec.exposure }),
  };
  const failed: FormerVersion = { ...about, outcome: "failed", cause };
  const same = rollout.former.find((one) => one.templateHash === templateHash);
  if (same?.outcome !== "ran") {
    const former = boundedVersions([...rollout.former.filter((one) => one !== same), failed]);
    draft.rollout = { ...rollout, former };
    addPins(draft, templateHash, pins);
  }
  draft.heldUpdate = { ...update, reasons: [], failure: { version, cause } };
  draft.awaitedVersions = {};
  note(draft, {
    kind: "failed",
    cause: causeText("version-cancelled", { version: formatVersion(failed), cause }),
  });
}

function imagesOf({ spec }: HeldUpdate): string {
  return formatImages(spec.template);
}
