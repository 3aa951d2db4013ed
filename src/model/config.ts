/**
 * Configs and secrets: contents of a namespace with a name and versions. A secret is a config that is sealed, so the code says "config"
 * for both. A template names them by `from`, and carries a copy of each: whoever has the template can start a replica.
 */
import type { ContainerTemplate, ReplicaTemplate } from "./spec.ts";

export const configKinds = ["config", "secret"] as const;
export type ConfigKind = (typeof configKinds)[number];

/** Docker's names of secrets fit. */
export const configNamePattern = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$/;
export const configNameWords = "a name of 63 letters, digits, dots, hyphens and underscores at most";

/** Sealed, and with what is known of its version, it still is a value that a store takes. */
export const configBytesMax = 95 * 1024;
export const configVersionsMax = 10;
/** Of one deployment. Each award carries them all. */
export const copiesMax = 64;
export const copiesLengthMax = 512 * 1024;

/** In place of the text of a variable. */
export interface FromConfig {
  readonly from: string;
}

export interface ConfigCopy {
  readonly name: string;
  readonly version: number;
  /** Wall clock, and greater than that of the version before. It orders versions: their numbers begin anew after a removal. */
  readonly setMs: number;
  /** Of a secret sealed. */
  readonly content: string;
  /** The content is bytes: in base64, unless it is sealed. */
  readonly binary?: true;
  readonly secret?: true;
  /** A newer version that the deployment has gone back from, and does not take again. */
  readonly declined?: DeclinedVersion;
}

export interface DeclinedVersion {
  readonly version: number;
  readonly setMs: number;
  readonly cause: string;
}

export function kindOf({ secret }: Pick<ConfigCopy, "secret">): ConfigKind {
  return secret === true ? "secret" : "config";
}

function containersOf({ initContainers, containers }: ReplicaTemplate): readonly ContainerTemplate[] {
  return [...initContainers, ...containers];
}

export function namesIn({ env, files }: Pick<ContainerTemplate, "env" | "files">): readonly string[] {
  return [...Object.values(env), ...files].flatMap((one) =>
    typeof one === "string" ? [] : (one.from ?? []),
  );
}

/** Each once, in order. */
export function configNamesOf(template: ReplicaTemplate): readonly string[] {
  return [...new Set(containersOf(template).flatMap(namesIn))].sort();
}

/** Only files with `reload` have it, so a new version replaces no replica. */
export function isReloaded(template: ReplicaTemplate, name: string): boolean {
  return containersOf(template).every(
    ({ env, files }) =>
      !namesIn({ env, files: files.filter(({ reload }) => reload === undefined) }).includes(name),
  );
}

export function reloadedCopies(template: ReplicaTemplate): readonly ConfigCopy[] {
  return (template.configs ?? []).filter(({ name }) => isReloaded(template, name));
}

export function copyOf(copies: readonly ConfigCopy[] | undefined, name: string): ConfigCopy | undefined {
  return copies?.find((copy) => copy.name === name);
}

type CopyContent = Pick<ConfigCopy, "content" | "binary">;

/** A text may equal the base64 of other bytes. */
export function isSameContent(a: CopyContent | undefined, b: CopyContent): boolean {
  return a?.content === b.content && a.binary === b.binary;
}

/** Returns a variable of the template that has the config as its value. */
export function variableFrom(template: ReplicaTemplate, name: string): string | undefined {
  return containersOf(template)
    .flatMap(({ env }) => Object.entries(env))
    .find(([, value]) => typeof value !== "string" && value.from === name)?.[0];
}

/** Neither that version nor a later one was taken before. */
export function isNews(held: ConfigCopy, { setMs }: Pick<ConfigCopy, "setMs">): boolean {
  return setMs > Math.max(held.setMs, held.declined?.setMs ?? 0);
}

/** Those of `offered` that the template names, and has yet to take. */
export function newsFor(
  { configs = [] }: ReplicaTemplate,
  offered: readonly ConfigCopy[],
): readonly ConfigCopy[] {
  return offered.filter((copy) => configs.some((held) => held.name === copy.name && isNews(held, copy)));
}

/** With these in place of its own of the same names. */
export function withCopies(template: ReplicaTemplate, copies: readonly ConfigCopy[]): ReplicaTemplate {
  const { configs } = template;
  return configs === undefined
    ? template
    : { ...template, configs: configs.map((held) => copyOf(copies, held.name) ?? held) };
}

export function hasDeclined({ configs = [] }: ReplicaTemplate): boolean {
  return configs.some(({ declined }) => declined !== undefined);
}

/** As a user declares it. */
export function withoutCopies({ configs: _configs, ...template }: ReplicaTemplate): ReplicaTemplate {
  return template;
}

/** `secret db-password version 3`. */
export function copyWords(copy: Pick<ConfigCopy, "name" | "version" | "secret">): string {
  return `${kindOf(copy)} ${copy.name} version ${copy.version}`;
}

/** One line for each config whose newest version the deployment has gone back from. */
export function stayWords(
  { configs = [] }: ReplicaTemplate,
  formatCause: (cause: string) => string,
): readonly string[] {
  return configs.flatMap(({ declined, ...copy }) =>
    declined === undefined
      ? []
      : `stays on ${copyWords(copy)}: version ${declined.version} ${formatCause(declined.cause)}`,
  );
}

/** A single line without its end, and without the mark that some editors put before it. Several lines stay as they are. */
export function bareLine(text: string): string {
  return /^\ufeff?([^\r\n]*)(?:\r?\n)?$/.exec(text)?.[1] ?? text;
}

/** What the API tells of one version: never its content. */
export interface ConfigVersion {
  readonly version: number;
  readonly setMs: number;
  readonly by?: string;
  /** The version whose content it brought back. */
  readonly restores?: number;
}

export interface ConfigUser {
  /** Of the same namespace. */
  readonly name: string;
  /** The version that it has a copy of. */
  readonly version: number;
  readonly declined?: DeclinedVersion;
}

export interface ConfigView extends ConfigVersion {
  readonly namespace: string;
  readonly name: string;
  readonly users: readonly ConfigUser[];
  /** Names of deployments that may be users too, but did not respond. Absent when all did. */
  readonly unknown?: readonly string[];
}

/** What a deployment does with a new version. `untold`: its steward did not answer, and looks by itself later. */
export const configEffects = ["update", "reload", "next-run", "none", "untold"] as const;

export interface ConfigAnswer {
  readonly version: number;
  readonly changed: boolean;
  readonly users: readonly ToldUser[];
}

export interface ToldUser {
  readonly name: string;
  readonly effect: (typeof configEffects)[number];
  /** The entry of its log that took the version, and the hash that it leads to. Absent where it is `untold`. */
  readonly taken?: { readonly templateHash: string; readonly epoch: number; readonly index: number };
}

/** The store of each namespace that has them. */
export const configStoreName = "config";
