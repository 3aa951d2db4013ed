/**
 * Config sets: files or variables that change without replacing a replica. A template's sets, the own configs
 * that only they use, and its registry logins are outside the template hash.
 */
import type { ReplicaTemplate } from "../deployment/spec.ts";
import { containersOf, namesIn } from "./config.ts";
import { type ConfigSet, type OwnConfig, type SetEntry, ownConfigsMax } from "./sources.ts";

export const setEntriesMax = 16_384;
export const setVariablePattern = /^[\w.-]+$/;

export interface SetValues {
  readonly ownConfigs?: readonly OwnConfig[] | undefined;
  readonly configSets?: readonly ConfigSet[] | undefined;
}

export function entriesOf({ configSets }: SetValues, set: string | undefined): readonly SetEntry[] {
  return configSets?.find(({ name }) => name === set)?.entries ?? [];
}

function sourcesOf({ entries }: ConfigSet): readonly string[] {
  return entries.flatMap(({ from }) => from ?? []);
}

export function loginsOf({ ownConfigs = [] }: SetValues): readonly OwnConfig[] {
  return ownConfigs.filter(({ registry }) => registry !== undefined);
}

/** Returns the own configs whose names are in the template hash. */
export function versionedOwnConfigs(template: ReplicaTemplate): readonly OwnConfig[] {
  const { ownConfigs = [], configSets = [] } = template;
  const unhashed = new Set([...configSets.flatMap(sourcesOf), ...loginsOf(template).map(({ name }) => name)]);
  for (const name of containersOf(template).flatMap(namesIn)) unhashed.delete(name);
  return ownConfigs.filter(({ name }) => !unhashed.has(name));
}

/** Returns a text that changes with the sets and logins, apart from the contents of configs. */
export function setLayoutOf(values: SetValues): string {
  const { ownConfigs = [], configSets = [] } = values;
  if (configSets.length + loginsOf(values).length === 0) return "";
  return JSON.stringify([
    configSets.map((set) => [set.name, set.entries.map((one) => [one.name, one.from, one.text, one.mode])]),
    ownConfigs.map(({ name, secret, registry }) => [name, secret, registry]),
  ]);
}

/**
 * Returns the template with the current values of its sets and logins, and with an unchanged hash. `current` may
 * belong to another version, so the template keeps the sets, configs and registries that `current` lacks.
 */
export function withCurrentSets(template: ReplicaTemplate, current: SetValues): ReplicaTemplate {
  const logins = loginsOf(current);
  if (template.configSets === undefined && logins.length === 0) return template;
  const { ownConfigs: held = [], ...rest } = template;
  const configs = new Map([...held, ...(current.ownConfigs ?? [])].map((one) => [one.name, one]));
  for (const name of containersOf(template).flatMap(namesIn)) configs.delete(name);
  const versioned = versionedOwnConfigs(template);
  for (const config of versioned) configs.set(config.name, config);
  const configSets = template.configSets?.map((own) => {
    const set = current.configSets?.find(({ name }) => name === own.name) ?? own;
    return sourcesOf(set).every((name) => configs.has(name)) ? set : own;
  });
  const registries = new Set(logins.map(({ registry }) => registry));
  const otherLogins = loginsOf(template).filter(({ registry }) => !registries.has(registry));
  const names = new Set([
    ...[...versioned, ...logins, ...otherLogins].map(({ name }) => name),
    ...(configSets ?? []).flatMap(sourcesOf),
  ]);
  const ownConfigs = [...names].sort().flatMap((name) => configs.get(name) ?? []);
  // Every reader of the stored template enforces this limit.
  if (ownConfigs.length > ownConfigsMax) return template;
  return { ...rest, ...(ownConfigs.length > 0 && { ownConfigs }), ...(configSets && { configSets }) };
}
