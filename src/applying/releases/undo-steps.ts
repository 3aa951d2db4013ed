/** Decides how each part of an application returns to an earlier state, or why it cannot. Makes no requests. */
import { deploymentName, type DeploymentSpec, type ReplicaTemplate } from "../../model/deployment/spec.ts";
import { baseHash } from "../../model/deployment/spec-version.ts";
import { portsOf } from "../../model/deployment/template.ts";
import { haveSameDigests, type Pin } from "../../model/images/pin.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Document } from "../../model/storage/document.ts";
import { awaitedBy } from "../../model/storage/volumes.ts";
import type { DeploymentView } from "../../model/views.ts";
import { changedSettings, runsOnce, volumeStorageOf, withSettings } from "./before.ts";
import type { Before, ChangedDeployment, ChangedObject } from "./stored.ts";
import { claimedPlaces } from "../../model/network/port-claims.ts";
import { counted } from "../../format/counting.ts";
import { hostItemsOf } from "../../model/ingress/claims.ts";
import { withStricterExposure } from "../../model/network/exposure.ts";

/** A decision without `text` needs no write. */
export interface Decision {
  readonly text?: string | undefined;
  readonly kept?: string | undefined;
  readonly isBlocked?: true;
  /** Removes the published ports, which a stopped deployment would keep. */
  readonly isStop?: true;
  /** The version to roll back to. */
  readonly version?: number | undefined;
  /** Replaces the template of a pruned deployment. */
  readonly template?: ReplicaTemplate;
  /** The values to declare after that rollback. */
  readonly restored?: Pick<Before, "settings" | "unhashed">;
}

/** A volume cannot shrink, and the guarantee cannot change while replicas run. */
const lastingSettings = ["storageBytes", "guarantee"];

export function restoredSpec(spec: DeploymentSpec, { restored, isStop }: Decision): DeploymentSpec {
  const { document, ownConfigs, configSets } = restored?.unhashed ?? spec.template;
  const { ownConfigs: _ownConfigs, configSets: _configSets, ...rest } = spec.template;
  const containers = spec.template.containers.map((one) =>
    isStop === true ? { ...one, ports: one.ports.filter(({ published }) => published === undefined) } : one,
  );
  const template = { ...rest, containers, ...omitUndefined({ document, ownConfigs, configSets }) };
  const wanted = withSettings({ ...spec, template }, restored?.settings ?? {});
  if (!Object.hasOwn(restored?.settings ?? {}, "exposure")) return wanted;
  // An undo opens no port that is private now, and leaves a `public` statement on a port that was `kept`.
  return withStricterExposure(wanted, spec, { ...wanted, exposure: wanted.exposure ?? {} });
}

export function blocked(kept: string): Decision {
  return { kept, isBlocked: true };
}

/** `others` are the deployments that may wait for this one. */
export function decideDeployment(
  { before, templateHash }: ChangedDeployment,
  view: DeploymentView | undefined,
  others: readonly DeploymentView[],
): Decision {
  if (view === undefined) {
    if (before === undefined) return {};
    if (before.runsOnce) return { kept: "was deleted, and creating it would run it again" };
    if (before.pruned === undefined) return blocked("was deleted with its versions; apply its earlier file");
    const text =
      before.settings["replicas"] === 0 ? "is created again, with no replicas" : "is created again";
    return { text, restored: before };
  }
  const isAwaited = others.some(({ spec }) => spec.after?.[deploymentName(view)] === "ended");
  // A service whose bad version exits with 0 is not a job.
  const isJob =
    (isAwaited && view.spec.job === undefined) ||
    (before === undefined ? runsOnce(view) : before.runsOnce || runsOnce({ ...view, replicas: [] }));
  if (before === undefined) return decideCreated(view, isJob);
  const isTarget = (one: { readonly templateHash: string; readonly pins?: readonly Pin[] }): boolean =>
    baseHash(one.templateHash) === baseHash(before.templateHash) && haveSameDigests(before.pins, one.pins);
  const isBack = isTarget(view);
  const wanted = restoredSpec(view.spec, { restored: before });
  const changed = Object.keys(changedSettings(view.spec, wanted)).filter((name) => name !== "application");
  if (isJob || view.spec.holder !== undefined) {
    if (isBack && changed.length === 0) return {};
    if (!isJob) return { kept: "keeps its new settings, because an undo changes no volume" };
    if (view.spec.job === undefined && !isAwaited && view.running > 0)
      return blocked("is never restarted automatically, so it may not run twice; apply its earlier file");
    return { kept: "is not run again, and the changes that it made to data stay" };
  }
  const awaited = awaitedBy(view.spec);
  if (awaited !== undefined && (wanted.replicas > 0 || !isBack))
    return blocked(`waits for ${awaited}; apply its earlier file`);
  const candidates = isBack ? [] : (view.rollout?.former.filter(isTarget) ?? []);
  const target = candidates.find((one) => one.templateHash === before.templateHash) ?? candidates.at(-1);
  if (!isBack && target === undefined) return blocked("no longer has that version; apply its earlier file");
  const [moved] =
    Object.entries(volumeStorageOf(view.spec)).find(
      ([volume, storage]) => storage !== (before.volumes[volume] ?? storage.replace("copies", "")),
    ) ?? [];
  if (moved !== undefined)
    return blocked(`keeps its new version, because the storage of its volume ${moved} has changed`);
  const lasting = changed.filter((name) => lastingSettings.includes(name));
  const fields = changed.filter((name) => name in before.settings && !lasting.includes(name));
  const named = [
    ...fields.flatMap((name) => (name === "replicas" ? [] : settingLabel(name, view.spec, wanted))),
    ...(Bun.deepEquals(wanted.template, view.spec.template) ? [] : ["configs"]),
  ];
  const isNewer = templateHash !== undefined && baseHash(templateHash) !== baseHash(view.templateHash);
  const texts = [
    target && `returns to version ${target.version} (${target.images})`,
    target && view.spec.template.initContainers.length > 0 && "runs any init containers of that version",
    target && isNewer && "loses a change that no release has recorded",
    fields.includes("replicas") &&
      (wanted.replicas === 0 ? "is stopped" : `is scaled to ${counted(wanted.replicas, "replica")}`),
    named.length > 0 && `gets its earlier ${[...new Set(named)].join(", ")}`,
  ];
  const settings = Object.fromEntries(fields.map((name) => [name, before.settings[name]]));
  return {
    text: texts.filter(Boolean).join(" and ") || (view.rollout?.failure && "keeps its earlier version"),
    kept: lasting.length > 0 ? `keeps its new ${lasting.join(" and ").replace("Bytes", " size")}` : undefined,
    version: target?.version,
    restored: { ...before, settings },
  };
}

const settingLabels: Readonly<Record<string, string>> = {
  after: "dependencies",
  aliases: "aliases",
  aliasMaps: "aliases",
  allow: "network policy",
  allowPorts: "network policy",
  private: "network policy",
  exposure: "public and private ports",
  place: "placement",
  scale: "autoscaling",
};

function settingLabel(name: string, current: DeploymentSpec, wanted: DeploymentSpec): string {
  if (name === "programs" && !Bun.deepEquals(hostItemsOf(current), hostItemsOf(wanted))) return "host names";
  return settingLabels[name] ?? `${name} settings`;
}

function decideCreated({ spec, awaits, running }: DeploymentView, isJob: boolean): Decision {
  if (
    spec.holder !== undefined ||
    (spec.replicas === 0 && claimedPlaces(portsOf(spec.template)).length === 0)
  )
    return {};
  // Starting a stopped job runs it again, and stopping a migration halfway may damage data.
  if (
    isJob &&
    awaits === undefined &&
    (spec.job !== undefined || running === 0 || portsOf(spec.template).length === 0)
  )
    return { kept: "has already started, and the changes that it made to data stay" };
  // A stopped deployment would keep its host names and aliases, which their earlier owner needs.
  const settings = { replicas: 0, programs: null, aliases: null, aliasMaps: null, sleep: null };
  return {
    text: "is stopped, because it is new; its volumes are kept",
    isStop: true,
    restored: { settings },
  };
}

export function decideObject({ name, before }: ChangedObject, current: Document | undefined): Decision {
  const holdsData = /^(Namespace|PersistentVolume|PersistentVolumeClaim|Secret)\./.test(name);
  if (before === undefined)
    return current === undefined || holdsData ? {} : { text: "is deleted, because it is new" };
  if (before.content === undefined)
    return name.startsWith("Secret.") && current !== undefined
      ? { kept: "keeps its current value, because the earlier one may have been revoked" }
      : blocked("is secret or too large, so its content was not recorded; apply its earlier file");
  if (before.content === current?.content) return {};
  return holdsData && current !== undefined
    ? { kept: "keeps its new settings, because it holds data" }
    : { text: "gets its earlier content" };
}
