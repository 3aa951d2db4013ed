/**
 * Tracks which version of each config a deployment uses. An embedded config is one version's content,
 * stored in the template. Each deployment version therefore has its own configs, which a rollback restores.
 * Replicas with the same template hash have the same configs, except for configs that are reloaded without a
 * restart.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import {
  embeddedConfigOf,
  formatEmbeddedConfig,
  isNewerVersion,
  isReloaded,
  isSameContent,
  newerConfigsFor,
  reloadedConfigs,
  withEmbeddedConfigs,
} from "../../../model/storage/config.ts";
import type { DeploymentSpec, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";
import { note, type Draft } from "../log/draft.ts";
import { hasUnknownEnd, isServing, type PromiseRecord } from "../state.ts";
import type { EmbeddedConfig } from "../../../model/storage/sources.ts";

const causeMax = 1_000;

/**
 * Returns whether the deployment runs to completion. Such a deployment is not restarted for a new config
 * version.
 */
function runsToEnd({ spec, promises, checksEnds }: Draft): boolean {
  const serving = [...promises.values()].filter(isServing);
  const hasSucceeded = (promise: PromiseRecord): boolean =>
    promise.phase === "completed" && (promise.exitCode ?? 0) === 0 && !(checksEnds && hasUnknownEnd(promise));
  const isOver = serving.length > 0 && serving.every(hasSucceeded);
  return workloadOf(spec).kind === "job" || spec.template.restart === "never" || isOver;
}

/**
 * Adopts new config versions that need no new replicas, and returns whether anything changed. If replicas
 * must be replaced, instead returns the new spec for the caller to apply, and the configs for the history
 * event's text.
 */
export function takeConfigs(
  draft: Draft,
  offered: readonly EmbeddedConfig[],
): boolean | { readonly spec: DeploymentSpec; readonly configs: string } {
  const { template } = draft.spec;
  const news = newerConfigsFor(template, offered);
  if (news.length === 0) return false;
  const spec = { ...draft.spec, template: withEmbeddedConfigs(template, news) };
  const configs = news.map(formatEmbeddedConfig).join(", ");
  const isReload = news.every(({ name }) => isReloaded(template, name));
  // A config version whose content the replicas already have, such as the undo of a failed change, needs no
  // new replicas.
  const isSame = news.every((config) =>
    isSameContent(embeddedConfigOf(template.configs, config.name), config),
  );
  if (!isReload && !isSame && !runsToEnd(draft)) return { spec, configs };
  draft.spec = spec;
  draft.specVersion += 1;
  const code = isSame ? "config-unchanged" : isReload ? "config-reloaded" : "config-for-next-run";
  note(draft, { kind: "declared", cause: causeText(code, { configs }) });
  return true;
}

/**
 * Merges the deployment's current config contents into a new spec. The new spec carries the contents as read
 * by the node that received the API request. Those contents are used only if they are newer than the
 * deployment's.
 */
export function withKeptConfigs(
  { spec: { template: held } }: Pick<Draft, "spec">,
  spec: DeploymentSpec,
): DeploymentSpec {
  const kept = (held.configs ?? []).filter((own) => {
    const incoming = embeddedConfigOf(spec.template.configs, own.name);
    return incoming !== undefined && !isNewerVersion(own, incoming);
  });
  return kept.length === 0 ? spec : { ...spec, template: withEmbeddedConfigs(spec.template, kept) };
}

/**
 * Returns whether an earlier version has this hash but other config contents. That version's replicas may
 * still run, and would be mistaken for replicas of the new version.
 */
export function isHashTaken(
  { base, rollout }: Draft,
  template: ReplicaTemplate,
  templateHash: string,
): boolean {
  const other =
    base.templates.get(templateHash) ??
    rollout?.former.find((one) => one.templateHash === templateHash)?.template;
  return other !== undefined && !haveSameContents(template, other);
}

/**
 * Returns whether two templates embed the same content for each config, ignoring configs that are reloaded in
 * place.
 */
export function haveSameContents(template: ReplicaTemplate, other: ReplicaTemplate): boolean {
  return (other.configs ?? []).every(
    (config) =>
      isReloaded(template, config.name) ||
      isSameContent(embeddedConfigOf(template.configs, config.name), config),
  );
}

/**
 * Returns the template for a rollback to `former`. If the two versions differ only in config contents, the
 * newer contents caused the failure, and are marked as `declined` so that they are not rolled out again.
 * Otherwise the newer contents are rolled out automatically after the rollback.
 */
export function templateToReturnTo(
  { spec: { template: held }, templateHash }: Draft,
  former: { readonly template: ReplicaTemplate; readonly templateHash: string },
  cause: Cause,
): ReplicaTemplate {
  const isBlamed = baseHash(former.templateHash) === baseHash(templateHash);
  const reloaded = reloadedConfigs(former.template);
  const configs = (former.template.configs ?? []).map((old): EmbeddedConfig => {
    const own = embeddedConfigOf(held.configs, old.name);
    if (own === undefined) return old;
    if (reloaded.includes(old) || isSameContent(own, old)) return own;
    const isNewer = isBlamed && own.setMs > old.setMs;
    const declined =
      own.declined ??
      (isNewer ? { version: own.version, setMs: own.setMs, cause: cause.slice(0, causeMax) } : undefined);
    return declined !== undefined && declined.setMs > old.setMs ? { ...old, declined } : old;
  });
  return withEmbeddedConfigs(former.template, configs);
}
