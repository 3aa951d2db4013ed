/**
 * Configs and secrets: named, versioned contents in a namespace. A secret is an encrypted ("sealed") config,
 * so the code says "config" for both. A template refers to a config with `from` and embeds its content, so
 * that the template alone is enough to start a replica.
 */
import type { ContainerTemplate, ReplicaTemplate } from "../deployment/spec.ts";
import { tagDigestOf } from "../deployment/programs.ts";
import { csiSecretsOf } from "./csi.ts";
import type { EmbeddedConfig, DeclinedVersion } from "./sources.ts";

const configKinds = ["config", "secret"] as const;
export type ConfigKind = (typeof configKinds)[number];

/** Accepts Docker's secret names. */
export const configNamePattern = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$/;
export const configNameRule = "a name of at most 63 letters, digits, dots, hyphens and underscores";

/**
 * Maximum size of a config. Small enough that the sealed content and its version metadata fit into one store
 * value.
 */
export const configBytesMax = 95 * 1024;
export const configVersionsMax = 10;
/**
 * Limits on the number and total length of the embedded configs in one template, because each award carries all
 * of the template's configs.
 */
export const embeddedConfigsMax = 64;
export const embeddedLengthMax = 512 * 1024;

/** The value of `reload` that rewrites a file without signalling the container. */
export const noSignal = "none";

export function kindOf({ secret }: Pick<EmbeddedConfig, "secret">): ConfigKind {
  return secret === true ? "secret" : "config";
}

export function containersOf({ initContainers, containers }: ReplicaTemplate): readonly ContainerTemplate[] {
  return [...initContainers, ...containers];
}

export function namesIn({ env, files }: Pick<ContainerTemplate, "env" | "files">): readonly string[] {
  return [...Object.values(env), ...files].flatMap((one) =>
    typeof one === "string" ? [] : (one.from ?? []),
  );
}

/** Returns the distinct names of the namespace's configs that the template uses, sorted. */
export function configNamesOf(template: ReplicaTemplate): readonly string[] {
  const names = new Set([...containersOf(template).flatMap(namesIn), ...csiSecretsOf(template)]);
  for (const { name } of template.ownConfigs ?? []) names.delete(name);
  return [...names].sort();
}

/** Returns the names of the configs that a replica reads only when it starts. */
export function fixedConfigNames(template: ReplicaTemplate): ReadonlySet<string> {
  const inContainers = containersOf(template).flatMap(({ env, files }) =>
    namesIn({ env, files: files.filter(({ reload }) => reload === undefined) }),
  );
  return new Set([...inContainers, ...csiSecretsOf(template)]);
}

/**
 * Returns whether only files with `reload` use the config, so that a new version of the config replaces no
 * replica.
 */
export function isReloaded(template: ReplicaTemplate, name: string): boolean {
  return !fixedConfigNames(template).has(name);
}

export function reloadedConfigs(template: ReplicaTemplate): readonly EmbeddedConfig[] {
  return (template.configs ?? []).filter(({ name }) => isReloaded(template, name));
}

export function embeddedConfigOf(
  configs: readonly EmbeddedConfig[] | undefined,
  name: string,
): EmbeddedConfig | undefined {
  return configs?.find((config) => config.name === name);
}

type EmbeddedContent = Pick<EmbeddedConfig, "content" | "binary">;

/**
 * Returns whether two contents are equal. Also compares `binary`, because a text may equal the base64 of
 * other bytes.
 */
export function isSameContent(a: EmbeddedContent | undefined, b: EmbeddedContent): boolean {
  return a?.content === b.content && a.binary === b.binary;
}

/**
 * Returns the name of an environment variable that takes its value from the config `name`, if there is one.
 */
export function variableFrom(template: ReplicaTemplate, name: string): string | undefined {
  return containersOf(template)
    .flatMap(({ env }) => Object.entries(env))
    .find(([, value]) => typeof value !== "string" && value.from === name)?.[0];
}

/**
 * Returns whether the given config version is newer than both the version in `held` and the version that
 * `held` declined.
 */
export function isNewerVersion(held: EmbeddedConfig, { setMs }: Pick<EmbeddedConfig, "setMs">): boolean {
  return setMs > Math.max(held.setMs, held.declined?.setMs ?? 0);
}

/** Returns the configs in `offered` that are newer versions of configs that the template uses. */
export function newerConfigsFor(
  { configs = [] }: ReplicaTemplate,
  offered: readonly EmbeddedConfig[],
): readonly EmbeddedConfig[] {
  return offered.filter((config) =>
    configs.some((held) => held.name === config.name && isNewerVersion(held, config)),
  );
}

/** Returns the configs in `offered` that the template uses with another time or content, even an older one. */
export function otherConfigsFor(
  { configs = [] }: Pick<ReplicaTemplate, "configs">,
  offered: readonly EmbeddedConfig[],
): readonly EmbeddedConfig[] {
  return offered.filter((config) =>
    configs.some((held) => held.name === config.name && !isSameCopy(held, config)),
  );
}

export function isSameCopy(a: EmbeddedConfig | undefined, b: EmbeddedConfig): boolean {
  return a?.setMs === b.setMs && isSameContent(a, b);
}

/**
 * Returns a digest of the contents that a replica reads only when it starts, or undefined if there are none. Two
 * lineages can give one template hash to different contents.
 */
export function fixedConfigsDigest(template: ReplicaTemplate): string | undefined {
  const fixed = (template.configs ?? []).filter(({ name }) => !isReloaded(template, name));
  return fixed.length === 0 ? undefined : tagDigestOf(JSON.stringify(fixed.map(({ content }) => content)));
}

/** Returns the template with its configs replaced by the given configs of the same name. */
export function withEmbeddedConfigs(
  template: ReplicaTemplate,
  embedded: readonly EmbeddedConfig[],
): ReplicaTemplate {
  const { configs } = template;
  return configs === undefined
    ? template
    : { ...template, configs: configs.map((held) => embeddedConfigOf(embedded, held.name) ?? held) };
}

export function hasDeclined({ configs = [] }: ReplicaTemplate): boolean {
  return configs.some(({ declined }) => declined !== undefined);
}

/** Returns the template without its embedded configs, as a user declares it. */
export function withoutEmbeddedConfigs({ configs: _configs, ...template }: ReplicaTemplate): ReplicaTemplate {
  return template;
}

/** Formats an embedded config, such as `secret db-password version 3`. */
export function formatEmbeddedConfig(config: Pick<EmbeddedConfig, "name" | "version" | "secret">): string {
  return `${kindOf(config)} ${config.name} version ${config.version}`;
}

/** Returns one line for each config whose newest version the deployment rolled back from. */
export function formatDeclinedConfigs(
  { configs = [] }: ReplicaTemplate,
  formatCause: (cause: string) => string,
): readonly string[] {
  return configs.flatMap(({ declined, ...config }) =>
    declined === undefined
      ? []
      : `stays on ${formatEmbeddedConfig(config)}: version ${declined.version} ${formatCause(declined.cause)}`,
  );
}

/**
 * Strips the trailing newline and the byte order mark from single-line text. Multi-line text is unchanged.
 */
export function bareLine(text: string): string {
  return /^\ufeff?([^\r\n]*)(?:\r?\n)?$/.exec(text)?.[1] ?? text;
}

/** The API's metadata for one version of a config, without the content. */
export interface ConfigVersion {
  readonly version: number;
  readonly setMs: number;
  readonly by?: string;
  /** The earlier version whose content this version restored. */
  readonly restores?: number;
}

export interface ConfigUser {
  /** The name of a deployment in the same namespace. */
  readonly name: string;
  /** The version of the config that the deployment's template embeds. */
  readonly version: number;
  readonly declined?: DeclinedVersion;
}

export interface ConfigView extends ConfigVersion {
  readonly namespace: string;
  readonly name: string;
  readonly users: readonly ConfigUser[];
  /** Deployments that may also use the config but did not respond. Absent if all responded. */
  readonly unknown?: readonly string[];
}

/**
 * The effect of a new config version on a deployment. `untold` means that the deployment's leader did not
 * respond, and will pick up the config version later.
 */
export const configEffects = ["update", "reload", "next-run", "none", "untold"] as const;

export interface ConfigWriteResponse {
  readonly version: number;
  readonly changed: boolean;
  readonly users: readonly NotifiedUser[];
}

export interface NotifiedUser {
  readonly name: string;
  readonly effect: (typeof configEffects)[number];
  /**
   * The log entry with which the deployment adopted the config version, and the resulting template hash.
   * Absent for `untold`.
   */
  readonly taken?: { readonly templateHash: string; readonly epoch: number; readonly index: number };
}

/** The name of the store that holds a namespace's configs and secrets. */
export const configStoreName = "config";
