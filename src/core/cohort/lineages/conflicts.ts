/** Keeps a conflict open from the entry that discards a change until a user's next request for the deployment. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { Conflict, LostChange } from "../../../model/cohort/conflict.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { formatImages } from "../../../model/deployment/template.ts";
import { note, type Draft } from "../log/draft.ts";
import type { CohortState } from "../state.ts";

/** The history has the older ones. */
const openMax = 8;

/** Describes a spec for the cause `change-discarded`. */
export function formatSpecChange(spec: DeploymentSpec, settings: readonly string[] = []): Cause {
  return causeText("other-spec", {
    count: spec.replicas,
    replicas: spec.replicas === 1 ? "replica" : "replicas",
    spec: [formatImages(spec.template), ...settings].join(", "),
  });
}

/** Opens a conflict for the event that the caller has just added. */
export function openConflict(draft: Draft, { cause, helps }: Omit<Conflict, "atMs">): void {
  const others = (draft.conflicts ?? []).filter((one) => one.cause !== cause);
  draft.conflicts = [...others, { atMs: draft.atMs, cause, helps }].slice(-openMax);
}

/** Records a conflict, unless this lineage has the change too. */
export function applyLostChange(draft: Draft, lost: LostChange): void {
  const { atMs, cause, helps, templateHash, isPaused } = lost;
  const isKnown =
    draft.base.history.some((event) => event.atMs === atMs) ||
    draft.conflicts?.some((one) => one.cause === cause) === true ||
    (templateHash !== undefined && hasVersion(draft, templateHash)) ||
    isPaused === (draft.rollout?.isPaused === true);
  if (draft.status !== "active" || isKnown) return;
  note(draft, { kind: "conflict", cause, helps });
  openConflict(draft, lost);
}

/** Returns whether the hash is that of the desired version, the held update or a former version. */
export function hasVersion(
  state: Pick<CohortState, "templateHash" | "heldUpdate" | "rollout">,
  hash: string,
): boolean {
  return [state, state.heldUpdate ?? [], state.rollout?.former ?? []]
    .flat()
    .some(({ templateHash }) => baseHash(templateHash) === baseHash(hash));
}
