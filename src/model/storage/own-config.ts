/**
 * Own configs: configs and secrets that a spec declares itself. They have no versions and are in no store.
 * For `from`, an own config hides the namespace's config of the same name.
 */
import type { ReplicaTemplate } from "../deployment/spec.ts";
import { fixedConfigNames, isSameContent } from "./config.ts";
import type { OwnConfig } from "./sources.ts";
import { setLayoutOf, versionedOwnConfigs } from "./config-set.ts";

/**
 * Limit on the stored size of a template's own configs, with room for 1 MiB in base64. A cohort's snapshot
 * holds several templates, and must fit into one message.
 */
export const ownConfigsBytesMax = 1536 * 1024;

/** Returns the own configs whose content can change without replacing a replica. */
export function reloadedOwnConfigs(template: ReplicaTemplate): readonly OwnConfig[] {
  if (template.ownConfigs === undefined) return [];
  const fixed = fixedConfigNames(template);
  return template.ownConfigs.filter(({ name }) => !fixed.has(name));
}

/** Returns the own configs as the template hash covers them: without the contents that are reloaded. */
export function hashedOwnConfigs(template: ReplicaTemplate): readonly object[] | undefined {
  const reloaded = new Set(reloadedOwnConfigs(template));
  const versioned = versionedOwnConfigs(template);
  if (versioned.length === 0 && template.ownConfigs?.length !== 0) return undefined;
  return versioned.map((one) => (reloaded.has(one) ? { name: one.name, secret: one.secret } : one));
}

/**
 * Returns the configs in `offered` that have new content for the template's reloaded files. A config that
 * becomes secret or public needs a new container, because secret files are on a separate file system.
 */
export function changedOwnConfigs(
  template: ReplicaTemplate,
  offered: readonly OwnConfig[] = [],
): readonly OwnConfig[] {
  const current = byName(reloadedOwnConfigs(template));
  return offered.filter((config) => {
    const before = current.get(config.name);
    return before !== undefined && before.secret === config.secret && !isSameContent(before, config);
  });
}

/** Returns whether replicas of `before` would get new files, variables or logins from `after`. */
export function changesOwnConfigs(before: ReplicaTemplate, after: ReplicaTemplate): boolean {
  return changedOwnConfigs(before, after.ownConfigs).length > 0 || setLayoutOf(before) !== setLayoutOf(after);
}

/** Returns the template with the contents in `offered` for its reloaded files. */
export function withOwnConfigs(
  template: ReplicaTemplate,
  offered: readonly OwnConfig[] = [],
): ReplicaTemplate {
  const changed = byName(changedOwnConfigs(template, offered));
  if (changed.size === 0 || template.ownConfigs === undefined) return template;
  return { ...template, ownConfigs: template.ownConfigs.map((one) => changed.get(one.name) ?? one) };
}

export function byName(configs: readonly OwnConfig[] = []): ReadonlyMap<string, OwnConfig> {
  return new Map(configs.map((config) => [config.name, config]));
}
