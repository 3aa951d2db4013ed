/** The state of a deployment or Kubernetes object before a release, as far as an undo needs it. */
import { withCurrentReplicaCount } from "../../model/deployment/autoscaling.ts";
import { unhashedDigestOf } from "../../model/deployment/template-document.ts";
import { allVolumeMountsOf } from "../../model/deployment/template.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";
import type { Document } from "../../model/storage/document.ts";
import type { DeploymentView } from "../../model/views.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import type { Before, ChangedObject } from "./stored.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { withExposure } from "../../model/network/exposure.ts";

const objectBytesMax = 128 * 1024;
/** The fields outside the template. The type requires every field, so that an undo restores a new one too. */
const settingNames = Object.keys({
  replicas: true,
  scale: true,
  sleep: true,
  allow: true,
  private: true,
  aliases: true,
  aliasMaps: true,
  allowPorts: true,
  exposure: true,
  programs: true,
  application: true,
  after: true,
  update: true,
  ordinals: true,
  disruption: true,
  place: true,
  guarantee: true,
  storageBytes: true,
  syncEveryMs: true,
  verifyEveryMs: true,
  failover: true,
  job: true,
  holder: true,
} satisfies Record<Exclude<keyof DeploymentSpec, "namespace" | "name" | "template">, true>);

type Settings = Before["settings"];

/** `spec` is about to replace the view's spec, or is undefined if the deployment is about to be pruned. */
export function deploymentBefore(view: DeploymentView, spec: DeploymentSpec | undefined): Before {
  const { configs: _configs, ...template } = view.spec.template;
  const { document, ownConfigs, configSets } = template;
  const isReloaded =
    spec !== undefined &&
    unhashedDigestOf(spec.template) !== unhashedDigestOf(template) &&
    templateHashOf(spec.template) === templateHashOf(template);
  return {
    templateHash: view.templateHash,
    pins: (view.pins ?? []).map((pin) => ({ ...pin })),
    runsOnce: runsOnce(view),
    volumes: volumeStorageOf(view.spec),
    settings: changedSettings(view.spec, spec),
    ...(isReloaded && { unhashed: omitUndefined({ document, ownConfigs, configSets }) }),
    ...(spec === undefined && { pruned: template }),
  };
}

/** Returns the entry of an object that is about to change. `document` is undefined if the object is new. */
export function changedObject(
  name: string,
  document: Document | undefined,
  fields?: string[],
): ChangedObject {
  return document === undefined
    ? { name, isCreated: true }
    : { name, before: { ...objectBefore(document), fields } };
}

function objectBefore(document: Document): ChangedObject["before"] {
  const { content, secret, application, byEditor, alias } = document;
  return secret === true || Buffer.byteLength(content) > objectBytesMax
    ? {}
    : { content, application, byEditor, alias };
}

/** Returns whether another version would repeat work that is meant to happen once, such as a migration. */
export function runsOnce({ spec, replicas }: DeploymentView): boolean {
  if (spec.job !== undefined) return !isScheduledJob(spec);
  const hasCompleted = replicas.some(({ phase, exitCode }) => phase === "completed" && exitCode === 0);
  return spec.holder === undefined && (spec.template.restart === "never" || hasCompleted);
}

export function volumeStorageOf({ template }: DeploymentSpec): Before["volumes"] {
  return Object.fromEntries(
    allVolumeMountsOf(template).map(({ volume, shared, perReplica, cache, from, remote, csi }) => {
      const traits = { copies: template.copies, shared, perReplica, cache, from, remote, csi };
      return [volume, Object.keys(omitUndefined(traits)).join()];
    }),
  );
}

/** Returns the values in `before` of the fields outside the template that `spec` changes. */
export function changedSettings(before: DeploymentSpec, spec: DeploymentSpec | undefined): Settings {
  const exposureIn = (one: DeploymentSpec | undefined): Settings => {
    const { exposure = {} } = one === undefined ? {} : withExposure(one, before);
    return { exposure: Object.keys(exposure).length === 0 ? undefined : exposure };
  };
  const old: Settings = { ...before, ...exposureIn(before) };
  const next: Settings = { ...(spec && withCurrentReplicaCount(before, spec)), ...exposureIn(spec) };
  if ([before, spec].every((one) => isEverywhere(one?.place) && one?.replicas !== 0))
    next["replicas"] = before.replicas;
  const changed = settingNames.filter((name) => !Bun.deepEquals(old[name], next[name]));
  // An autoscaler or a placement on every node changes the count later.
  const followsCount = spec?.scale !== undefined || isEverywhere(spec?.place);
  if (followsCount && changed.some((name) => name === "scale" || name === "place")) changed.push("replicas");
  return Object.fromEntries(changed.map((name) => [name, old[name] ?? null]));
}

export function withSettings(spec: DeploymentSpec, settings: Settings): DeploymentSpec {
  const names = settingNames.filter((name) => name in settings);
  return { ...spec, ...Object.fromEntries(names.map((name) => [name, settings[name] ?? undefined])) };
}
