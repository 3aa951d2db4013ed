/**
 * Kept templates. A workload from an earlier version of the translation keeps its stored template while its source is
 * unchanged, so that an upgrade of Muster replaces no pod. The rest of its spec is translated as usual.
 */
import type { DeploymentSpec, ReplicaTemplate } from "../../model/deployment/spec.ts";
import { withoutDocument } from "../../model/deployment/template-document.ts";
import { allVolumeMountsOf, imagesOf, portsOf } from "../../model/deployment/template.ts";
import { isMap } from "../../model/is-map.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { withCurrentSets } from "../../model/storage/config-set.ts";
import type { OwnConfig } from "../../model/storage/sources.ts";
import { idOf, keyOf, type Diagnostic, type KubernetesObject } from "../object.ts";
import { tokenLabel } from "./names.ts";
import type { KeptSpec } from "./translation.ts";
import type { Workload } from "./workload.ts";
import { withoutEmptyReach } from "../../model/network/destinations.ts";

/** The fields of a pod that are translated into the template. Others decide the placement, for example. */
const templateFields = [
  "containers",
  "initContainers",
  "volumes",
  "securityContext",
  "resources",
  "activeDeadlineSeconds",
  "terminationGracePeriodSeconds",
];

/** Returns whether something outside the workload's pod template has changed, which its kept template cannot follow. */
export function isOutdated({ spec, runsOnce, hasOldValues }: KeptSpec, wanted: DeploymentSpec): boolean {
  const partsOf = (template: ReplicaTemplate): unknown => [
    template.labels[tokenLabel],
    specProblem({ ...wanted, template }) === undefined,
    template.copies,
    imagesOf(template).toSorted(),
    // A CronJob's settings are outside its pod template.
    wanted.job && [template.restart, template.containers.map(({ env }) => "JOB_COMPLETION_INDEX" in env)],
    portsOf(template).filter(({ published }) => published !== undefined),
    allVolumeMountsOf(template).map(({ volume, from }) => [volume, from]),
  ];
  return !runsOnce && (hasOldValues || !Bun.deepEquals(partsOf(spec.template), partsOf(wanted.template)));
}

/** Returns `wanted` with the kept template, which gets the current config sets, logins and `configs`. */
export function withKeptTemplate(
  wanted: DeploymentSpec,
  { spec, isUnversioned }: KeptSpec,
  configs: ReadonlyMap<string, OwnConfig>,
): DeploymentSpec {
  const { ownConfigs: stored = [], ...rest } = withoutDocument(withoutEmptyReach(spec).template);
  const ownConfigs = stored.flatMap((one) =>
    one.registry === undefined ? (configs.get(one.name) ?? one) : [],
  );
  const template = withCurrentSets(ownConfigs.length > 0 ? { ...rest, ownConfigs } : rest, wanted.template);
  if (!isUnversioned || spec.job === undefined || wanted.job === undefined || spec.job.schedule !== undefined)
    return { ...wanted, template };
  // Such a Job was created without an expiry. After one, the next apply would run the Job again.
  const { paused, tries, completions, parallel } = wanted.job;
  return {
    ...wanted,
    template,
    replicas: paused ? 0 : 1,
    job: { ...spec.job, tries, completions, parallel },
  };
}

/**
 * Returns the object of a workload with a kept template without the first refused field of its pod. An earlier
 * translation has accepted that field, which must not block the workload's Services, routes and replica count.
 */
export function withoutRefusedField(
  { kept, pod, root }: Workload,
  objects: readonly KubernetesObject[],
  errors: readonly Diagnostic[],
): { readonly objects: readonly KubernetesObject[]; readonly error: Diagnostic } | undefined {
  if (kept === undefined) return undefined;
  for (const error of errors.filter(({ object }) => object === root.object)) {
    const isInPod = pod.path.every((key, at) => key === error.path[at]);
    if (!isInPod || !templateFields.includes(String(error.path[pod.path.length]))) continue;
    const at = objects.findIndex((one) => idOf(keyOf(one)) === idOf(root.object));
    const reduced = without(objects[at], error.path) as KubernetesObject;
    if (!Bun.deepEquals(reduced, objects[at])) return { objects: objects.with(at, reduced), error };
  }
  return undefined;
}

/** Removes only members of maps, so that the paths of later errors stay valid. */
function without(value: unknown, [key, ...rest]: Diagnostic["path"]): unknown {
  if (Array.isArray(value)) return value.map((item, at) => (at === key ? without(item, rest) : item));
  if (!isMap(value) || key === undefined || !Object.hasOwn(value, key)) return value;
  const { [key]: member, ...others } = value;
  return rest.length === 0 ? others : { ...value, [key]: without(member, rest) };
}
