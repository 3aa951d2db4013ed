/** Adjusts a translated job to facts that are not in the Kubernetes objects. */
import { managerOf } from "../../client/queries/gitops.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import type { ChangeContext, NamespaceSnapshot } from "./snapshot.ts";
import { keyOf, type KubernetesObject, type ObjectKey } from "../object.ts";
import { specOf } from "./records.ts";
import { selects } from "../../model/permissions/namespace-pattern.ts";

export function withJobSettings(
  { spec, before }: DeploymentChange,
  { metadata }: KubernetesObject,
  snapshot: NamespaceSnapshot,
  { namespacesWithQuota, isReleasePending }: ChangeContext,
): DeploymentSpec {
  if (spec.job === undefined) return spec;
  const { paused, expireAfterMs, concurrentRuns, ...job } = spec.job;
  // A stopped job shows `suspend`, which must not turn the stop into a pause.
  const staysStopped = paused && before !== undefined && isStopped(before.spec);
  // GitOps would create a deleted Job again, and so run it in a loop. Helm would wait for the Job until its timeout.
  const isManaged = managerOf({ name: spec.name, spec }, [...snapshot.deployments.values()]) !== undefined;
  const isAwaited = isReleasePending && metadata.annotations?.["meta.helm.sh/release-name"] !== undefined;
  const isKept = job.schedule === undefined && (isManaged || isAwaited);
  // A quota would count every run that could overlap.
  const runsAlone =
    namespacesWithQuota?.some((one) => selects(one, spec.namespace)) ??
    before?.spec.job?.concurrentRuns === undefined;
  const settings = omitUndefined({
    paused: staysStopped ? before.spec.job?.paused : paused,
    expireAfterMs: isKept ? undefined : expireAfterMs,
    concurrentRuns: runsAlone ? undefined : concurrentRuns,
  });
  return { ...spec, replicas: staysStopped ? 0 : spec.replicas, job: { ...job, ...settings } };
}

/** Returns whether a finished Job awaits its expiry, or is exempt from it. A changed Job may replace such a Job. */
export function isReplaceable(stored: KubernetesObject, snapshot: NamespaceSnapshot): boolean {
  const { working, last } = snapshot.deployments.get(stored.metadata.name)?.job ?? {};
  return (
    specOf(stored)["ttlSecondsAfterFinished"] !== undefined && working === undefined && last !== undefined
  );
}

/** Returns the Jobs that `kubectl create job --from` has made from a CronJob. */
export function ownedJobs(
  { kind, metadata }: KubernetesObject,
  snapshot: NamespaceSnapshot,
): readonly ObjectKey[] {
  const isOwned = (job: KubernetesObject) =>
    job.kind === "Job" && job.metadata.ownerReferences?.some(({ uid }) => uid === metadata.uid);
  return kind === "CronJob"
    ? snapshot.objects
        .map(({ object }) => object)
        .filter(isOwned)
        .map(keyOf)
    : [];
}
