/** Describes the differences between two specs, apart from the template hash and the replica count. */
import { programsChange } from "./programs.ts";
import { formatJob } from "../jobs/job.ts";
import { areSameDependencies, formatDependencies } from "./start-order.ts";
import { placeText, formatPlace } from "../scheduling/constraints.ts";
import { reachChanges, type Reach } from "../network/reach.ts";
import type { DeploymentSpec } from "./spec.ts";
import { areSameUpdates, formatUpdatePolicy } from "./update-policy.ts";
import { formatScale } from "./autoscaling.ts";
import { formatSleep } from "./sleep.ts";
import { changesOwnConfigs } from "../storage/own-config.ts";
import { formatSyncEvery } from "../storage/sync-interval.ts";
import { formatVerifyEvery } from "../storage/verification.ts";
import { formatBudget } from "./disruption.ts";
import { exposureChanges } from "../network/exposure.ts";

type Beside = Exclude<keyof DeploymentSpec, "namespace" | "name" | "replicas" | "template" | keyof Reach>;

/**
 * Returns a phrase such as `application shop` for each change. The type of `changes` requires an entry for
 * every field, because a change without a phrase would go undetected. The phrases are stored in histories, so
 * they must not change.
 */
export function otherFieldChanges(before: DeploymentSpec, spec: DeploymentSpec): readonly string[] {
  const { application, after = {}, update = {}, place, guarantee, storageBytes, syncEveryMs } = spec;
  const changes: Readonly<Record<Beside | "configs" | "document" | "missing", string | false>> = {
    scale: formatScale(spec.scale) !== formatScale(before.scale) && `scale ${formatScale(spec.scale)}`,
    sleep: formatSleep(spec.sleep) !== formatSleep(before.sleep) && `sleep ${formatSleep(spec.sleep)}`,
    application: application !== before.application && `application ${application ?? "none"}`,
    after: !areSameDependencies(after, before.after) && `after ${formatDependencies(after) || "none"}`,
    programs: programsChange(before.programs, spec.programs),
    update: !areSameUpdates(update, before.update) && `update ${formatUpdatePolicy(update)}`,
    ordinals: spec.ordinals !== before.ordinals && `ordinals ${spec.ordinals ?? "none"}`,
    disruption:
      formatBudget(spec.disruption) !== formatBudget(before.disruption) &&
      `disruption ${formatBudget(spec.disruption)}`,
    place: placeText(place) !== placeText(before.place) && formatPlace(place),
    guarantee: guarantee !== before.guarantee && `guarantee ${guarantee ?? "available"}`,
    storageBytes:
      storageBytes !== before.storageBytes &&
      `storage ${storageBytes === undefined ? "default" : `${storageBytes / 1024 ** 2}Mi`}`,
    syncEveryMs:
      syncEveryMs !== before.syncEveryMs &&
      `syncEvery ${syncEveryMs === undefined ? "default" : formatSyncEvery(syncEveryMs)}`,
    verifyEveryMs:
      spec.verifyEveryMs !== before.verifyEveryMs &&
      `verifyEvery ${spec.verifyEveryMs === undefined ? "default" : formatVerifyEvery(spec.verifyEveryMs)}`,
    failover: spec.failover !== before.failover && `failover ${spec.failover ?? "lease"}`,
    job: formatJob(spec.job) !== formatJob(before.job) && formatJob(spec.job),
    holder: holderKey(spec) !== holderKey(before) && "users changed",
    configs: changesOwnConfigs(before.template, spec.template) && "configs changed",
    document: spec.template.document !== before.template.document && "document changed",
    missing:
      spec.template.missing !== before.template.missing && `missing ${spec.template.missing ?? "nothing"}`,
  };
  const ports = exposureChanges(before, spec).map(({ key, to }) => `port ${key} ${to}`);
  return [
    ...reachChanges(before, spec),
    ...ports,
    ...Object.values(changes).filter((text) => text !== false),
  ];
}

function holderKey({ holder }: DeploymentSpec): string | undefined {
  return (
    holder &&
    [
      placeText(holder.declaredPlace),
      holder.beside,
      holder.followers,
      holder.userPaths,
      holder.userRuntime,
      holder.userDevices,
      holder.userResources?.cpuMillis,
      holder.userResources?.memoryBytes,
    ].join()
  );
}
