/** Combines a translated workload with its current deployment. */
import { isAutoscaled, withCurrentReplicaCount } from "../../model/deployment/autoscaling.ts";
import { tokenLabel } from "../translate/names.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { missingLengthMax, withoutDocument } from "../../model/deployment/template-document.ts";
import { reachOf } from "../../model/network/reach.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { KubernetesObject, ObjectKey } from "../object.ts";
import type { TranslatedWorkload } from "../translate/translation.ts";
import { formatRecord, isSameRun, lacksReplicaCount, objectInDeployment, specOf } from "./records.ts";
import type { NamespaceSnapshot } from "./snapshot.ts";
import type { StoredObject } from "./stored-object.ts";
import { currentTranslation } from "./kept-specs.ts";
import { withCurrentSets } from "../../model/storage/config-set.ts";
import { withOwnConfigs } from "../../model/storage/own-config.ts";
import { firstUpdatedSlot } from "../../model/deployment/update-policy.ts";

export interface DeploymentChange {
  readonly key: ObjectKey;
  readonly spec: DeploymentSpec;
  readonly before?: DeploymentView | undefined;
  /** False if the workload itself is unchanged, and only other objects of its namespace changed. */
  readonly isWritten: boolean;
  /** Whether to pause the deployment's updates before the write. */
  readonly isPaused: boolean;
  /** Whether to resume them, because the workload no longer asks for a pause. */
  readonly resumes: boolean;
  readonly missing: readonly string[];
  /** Set while the workload waits for the data of claims. */
  readonly data?: Pick<TranslatedWorkload, "dataMoves" | "awaitsRun"> | undefined;
}

export function deploymentChangeOf(
  workload: TranslatedWorkload,
  { object, managers, application, sources, ownDigest }: Omit<StoredObject, "revision">,
  snapshot: NamespaceSnapshot,
  isWritten: boolean,
): DeploymentChange {
  const { key, isPaused, awaitedData, dataMoves, awaitsRun } = workload;
  const [before, current] = [snapshot.deployments.get(key.name), snapshot.get(key)];
  // A stopped workload gives up a claim that is deleted or has another user, and waits for its data.
  const losesClaim = (workload.hasDeletedClaim || awaitedData.length > 0) && before?.spec.replicas === 0;
  const started = current?.isHeld === true || losesClaim ? undefined : before?.spec;
  const isFinal =
    started !== undefined &&
    current !== undefined &&
    isSameRun(current.object, object) &&
    !awaitsToken(before, workload.spec);
  const missing = isFinal ? [] : [...workload.missing, ...awaitedData];
  const isHeld = started === undefined && missing.length > 0;
  const keepsTemplate = started !== undefined && (isFinal || missing.length > 0);
  const spec = keepsTemplate
    ? withTemplateOf(withCurrentValues(started, workload), workload.spec)
    : workload.spec;
  const text = formatRecord({
    object,
    sources,
    ownDigest,
    ...omitUndefined({
      managers,
      translation: keepsTemplate || workload.isKept ? current?.translation : currentTranslation,
    }),
    ...(missing.length > 0 ? { missing } : {}),
    ...(isHeld ? { isHeld } : {}),
    ...(isPaused ? { isPaused } : {}),
  });
  // `current` has the deployment's replica count, which is no reason to rewrite the document.
  const isScaled = started !== undefined && isAutoscaled(started) && isAutoscaled(spec);
  const isSameRecord =
    current !== undefined &&
    text === formatRecord(isScaled ? { ...current, object: withCountOf(object, current.object) } : current);
  const document = (isSameRecord ? before?.spec.template.document : undefined) ?? text;
  const keepsCount = started !== undefined && !isWritten && lacksReplicaCount(key);
  const replicas = isHeld ? 0 : keepsCount ? started.replicas : spec.replicas;
  return {
    key,
    spec: withCurrentReplicaCount(started, {
      ...spec,
      replicas,
      template: { ...withoutDocument(spec.template), document, ...missingField(missing) },
      ...omitUndefined({ application }),
    }),
    before,
    isWritten,
    isPaused: isPaused && started !== undefined,
    // The stored workload may be of another kind.
    resumes: !isPaused && (current ?? (before && objectInDeployment(before.spec)))?.isPaused === true,
    missing: isFinal ? [] : workload.missing,
    data: isFinal || awaitedData.length === 0 ? undefined : { dataMoves, awaitsRun },
  };
}

/** Returns `current` with the count of `sent`. An autoscaler overrides that count, so it is no change. */
function withCountOf(sent: KubernetesObject, current: KubernetesObject): KubernetesObject {
  const metadata = { ...current.metadata, ...omitUndefined({ generation: sent.metadata.generation }) };
  return { ...current, metadata, spec: { ...specOf(current), replicas: specOf(sent)["replicas"] } };
}

function missingField(missing: readonly string[]): { readonly missing?: string } {
  // A reference may have any name, even one that no object can have.
  const text = missing.join(", ").replaceAll(/[^ -~]/g, "?");
  return text === "" ? {} : { missing: text.slice(0, missingLengthMax) };
}

/** Returns whether an unfinished Job or Pod, which started without a token for the API, now gets one. */
function awaitsToken(before: DeploymentView | undefined, { template }: DeploymentSpec): boolean {
  if (before === undefined || tokenLabel in before.spec.template.labels || !(tokenLabel in template.labels))
    return false;
  return before.spec.job === undefined
    ? before.replicas.some(({ phase }) => phase !== "completed")
    : before.job?.working !== undefined;
}

/** Returns `running` with the current files, variables and logins, which are outside its template hash. */
function withCurrentValues(running: DeploymentSpec, { spec, missing }: TranslatedWorkload): DeploymentSpec {
  const { ownConfigs, configSets } = spec.template;
  // A set would lose the entries of a missing object.
  const current = missing.length > 0 ? { ownConfigs } : { ownConfigs, configSets };
  return { ...running, template: withCurrentSets(withOwnConfigs(running.template, ownConfigs), current) };
}

/** Returns `running` with those fields of `wanted` that do not depend on the template. */
function withTemplateOf(running: DeploymentSpec, wanted: DeploymentSpec): DeploymentSpec {
  const { template, place, guarantee, storageBytes, syncEveryMs, verifyEveryMs, scale, update } = running;
  const { namespace, name, replicas, programs, job } = wanted;
  const optional = omitUndefined({
    place,
    guarantee,
    storageBytes,
    syncEveryMs,
    verifyEveryMs,
    failover: running.failover,
    scale,
    update: firstUpdatedSlot(wanted.update) > 0 ? wanted.update : update,
    ordinals: wanted.ordinals,
    disruption: wanted.disruption,
    programs,
    job,
  });
  return { namespace, name, replicas, template, ...reachOf(wanted), ...optional };
}
