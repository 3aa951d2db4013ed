/**
 * Sync status of deployments against their declarations, for callers that poll. Unlike a plan, the check
 * queries no registry, and distinguishes a failed version from a version that was never tried.
 */
import { baseHash } from "../../model/deployment/spec-version.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { asDeclared, changeOf, existing, isOtherVersion, isReverted } from "./plan.ts";
import { hasFailed } from "./sequence.ts";
import { formatReason } from "../../format/event-cause.ts";
import { changesOwnConfigs } from "../../model/storage/own-config.ts";

export interface SyncStatus {
  /** The hash of the declared template. */
  readonly version: string;
  /**
   * How the deployment in the fleet compares with its declaration.
   * - `other-fields`: the template is the same, but other fields differ, or a failed update that was reverted
   *   is still reported, or an ingress has not confirmed the restrictions.
   * - `held`: the declared version waits for the deployments in its `after` list.
   * - `unknown`: the deployment's leader does not respond.
   */
  readonly has: "same" | "nothing" | "other-version" | "other-fields" | "held" | "unknown";
  /** The paths of the fields that differ, without values. */
  readonly fields: readonly string[];
  /** Why the declared version failed, if the deployment's state still records the failure. */
  readonly failure?: string;
}

const noTags = { pins: [], moved: [], notes: [] };

/**
 * Returns the sync status of one deployment. `listed` is the deployment's entry in a deployment list. Without
 * an active entry, the deployment is looked up directly, because a list may omit unreachable deployments.
 */
export async function syncStatusOf(
  client: MusterClient,
  written: DeploymentSpec,
  listed: DeploymentView | undefined,
): Promise<SyncStatus> {
  const spec = await asDeclared(client, written, listed);
  const version = templateHashOf(spec.template);
  const { view, doubts } =
    listed?.status === "active" ? { view: listed, doubts: undefined } : await existing(client, spec);
  if (view === undefined) return { version, has: doubts === undefined ? "nothing" : "unknown", fields: [] };
  if (view.freshness.source !== "steward") return { version, has: "unknown", fields: [] };
  if (baseHash(view.heldUpdate?.templateHash ?? "") === version) return { version, has: "held", fields: [] };
  const { action, fields } = changeOf(spec, view, noTags);
  const isOther = isOtherVersion(spec, view, noTags);
  // New content for a reloaded file may repair the current version, so its failure must not block the change.
  const isReload = !isOther && changesOwnConfigs(view.spec.template, spec.template);
  const failure = isReload ? undefined : failureOf(view, version, isOther);
  return {
    version,
    has: isOther
      ? "other-version"
      : action === "none" && !isReverted(view, version) && view.isUnconfirmed !== true
        ? "same"
        : "other-fields",
    fields: fields.map(({ path }) => path),
    ...omitUndefined({ failure }),
  };
}

function failureOf(view: DeploymentView, version: string, isOther: boolean): string | undefined {
  const { failure, status } = view.rollout ?? {};
  // Two recorded failures do not count against the declared version: a held update that was cancelled before
  // it started, and a restart that was rolled back to the same template.
  const isOwn =
    failure !== undefined && failure.wasHeld !== true && baseHash(failure.templateHash) === version;
  const back = view.rollout?.former.findLast(({ outcome }) => outcome === "ran");
  if (isOwn && failure.templateHash === view.templateHash && back?.hasNewerData === true)
    return `kept for its data (to go back, revert the commit, and run muster volume restore if needed): ${formatReason(failure.cause)}`;
  if (isOwn && (isOther || status === "paused" || failure.templateHash === view.templateHash))
    return formatReason(failure.cause);
  // A failed run of a scheduled job is not a sync failure, because the job runs again at its next scheduled
  // time.
  if (isOther || isScheduledJob(view.spec) || !hasFailed(view)) return undefined;
  return view.job === undefined
    ? "a replica has exited and will not be restarted"
    : `its run failed: ${formatReason(view.job.last?.reason ?? "it was stopped")}`;
}
