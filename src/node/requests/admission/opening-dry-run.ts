/**
 * Predicts whether the leader would refuse a declaration that removes a host's restriction. The leader's own check, in
 * core/cohort/leader/restriction-checks.ts, comes too late for a command that first writes other objects.
 */
import type { DeploymentsApi } from "../../../api/deployments.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { trialMsDefault } from "../../../model/deployment/trial.ts";
import { openingProblem } from "../../../model/ingress/restrictions.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";

const pollMs = 250;
/** Probes end `apply --wait` up to a trial's length before the update is complete. */
const completionWaitMs = trialMsDefault + 2_000;

/** `spec` is in its stored form. Waits for an update whose replicas are all ready. */
export async function predictOpeningProblem(
  clock: Clock,
  deployments: Pick<DeploymentsApi, "inspect">,
  spec: DeploymentSpec,
  view: DeploymentView,
  untilMs = clock.now() + completionWaitMs,
): Promise<Problem | undefined> {
  const { rollout, templateHash, replicas, heldUpdate } = view;
  const isNewVersion = templateHashOf(spec.template) !== templateHashOf(view.spec.template);
  const serving = replicas.filter(({ phase }) => phase !== "broken" && phase !== "releasing");
  const hasOthers = heldUpdate !== undefined || serving.some((one) => one.templateHash !== templateHash);
  const isUnproven =
    (rollout?.former.length ?? 0) > 0 && (rollout?.status !== "done" || isStopped(view.spec));
  const problem = openingProblem(view.spec, spec, { isNewVersion, isUpdating: hasOthers || isUnproven });
  const isEnding =
    !isNewVersion && !hasOthers && rollout?.status === "under-way" && view.running >= view.desired;
  if (problem === undefined || !isEnding || clock.now() >= untilMs) return problem;
  await pause(clock, pollMs);
  const next = await deployments.inspect(spec);
  return next.ok ? predictOpeningProblem(clock, deployments, spec, next.value, untilMs) : problem;
}
