/** Schema and checks of a manifest's own `configs`. No message quotes a content. */
import * as v from "valibot";
import { bytesOfContent, contentOfBytes, isBase64 } from "../../model/container/file-content.ts";
import { isSealed, sealedLengthOf, visibleContent } from "../../model/container/secret-file.ts";
import { variableBytesMax } from "../../model/container/expansion.ts";
import type { ReplicaTemplate } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { configNamePattern, configNameRule, namesIn } from "../../model/storage/config.ts";
import { csiSecretsOf } from "../../model/storage/csi.ts";
import { byName, ownConfigsBytesMax } from "../../model/storage/own-config.ts";
import { order } from "../canonical.ts";
import type { Form } from "../tables/field.ts";
import { closedObject } from "../validation/check.ts";
import { parseFlag } from "../values/container.ts";
import { parsedText, plainText, textOf } from "./text-schemas.ts";
import { type OwnConfig, ownConfigsMax } from "../../model/storage/sources.ts";
import type { Conflict } from "../validation/conflict.ts";
import { entriesOf } from "../../model/storage/config-set.ts";
import { registryPattern } from "../../model/images/pull-access.ts";

export const configContent = v.pipe(v.string("expected text"), plainText());

export function mapSchema(example: string) {
  return v.custom<Record<string, unknown>>(
    (input) => typeof input === "object" && input !== null && !Array.isArray(input),
    `expected a map such as ${example}`,
  );
}

const flag = v.optional(parsedText("true or false", parseFlag), "false");

const configsSchema = v.pipe(
  mapSchema("{NAME: {content: TEXT}}"),
  // `v.record` would drop a name such as `constructor`.
  v.transform((configs) => new Map(Object.entries(configs))),
  v.maxSize(ownConfigsMax, `more than ${ownConfigsMax} configs`),
  v.map(
    v.pipe(v.string(), v.regex(configNamePattern, `expected ${configNameRule}`)),
    v.pipe(
      mapSchema("{content: TEXT}"),
      v.transform((fields): unknown => fields),
      closedObject({
        content: configContent,
        binary: flag,
        secret: flag,
        registry: v.optional(textOf("a registry")),
      }),
    ),
  ),
  v.transform((configs) =>
    [...configs].map(([name, { content, binary, secret, registry }]): OwnConfig => ({
      name,
      content,
      ...(binary ? { binary } : {}),
      ...(secret ? { secret } : {}),
      ...omitUndefined({ registry }),
    })),
  ),
);

export const ownConfigsForm: Form<readonly OwnConfig[] | undefined> = {
  schema: v.optional(configsSchema),
  write: (configs) =>
    Object.fromEntries(
      configs.map((one) => [
        one.name,
        {
          content: visibleContent(one),
          binary: one.binary && "true",
          secret: one.secret && "true",
          registry: one.registry,
        },
      ]),
    ),
  canonical: (configs) =>
    configs.length === 0 ? undefined : configs.map(canonicalConfig).toSorted((a, b) => order(a.name, b.name)),
};

/** Text with a leading byte order mark is stored as base64, and template hashes depend on that form. */
function needsBase64ForMark(config: OwnConfig): boolean {
  return config.secret !== true && Buffer.from("\ufeff").equals(bytesOfContent(config).subarray(0, 3));
}

/** Gives equal bytes one notation: text if possible, and otherwise base64 without whitespace. */
function canonicalConfig(config: OwnConfig): OwnConfig {
  const { name, secret, registry } = config;
  if (needsBase64ForMark(config))
    return { name, content: Buffer.from(bytesOfContent(config)).toString("base64"), binary: true };
  if (config.binary !== true || isSealed(config.content)) return config;
  return { name, ...contentOfBytes(bytesOfContent(config)), ...omitUndefined({ secret, registry }) };
}

/** Returns the size of a content in the stored spec. The result is the same before and after sealing. */
function storedBytesOf(config: OwnConfig): number {
  if (isSealed(config.content)) return config.content.length;
  return config.secret === true
    ? sealedLengthOf(bytesOfContent(config).byteLength)
    : Buffer.byteLength(JSON.stringify(canonicalConfig(config).content));
}

export function ownConfigConflicts(template: ReplicaTemplate): readonly Conflict[] {
  const { ownConfigs, initContainers, containers } = template;
  if (ownConfigs === undefined) return [];
  const bytes = ownConfigs.reduce((sum, config) => sum + storedBytesOf(config), 0);
  if (bytes > ownConfigsBytesMax)
    return [
      {
        path: ["configs"],
        message: `the configs take ${Math.ceil(bytes / 1024)} KiB when stored, but the limit is ${ownConfigsBytesMax / 1024} KiB: move large files into the image or onto a volume`,
      },
    ];
  const inVariables = new Set(
    [...initContainers, ...containers].flatMap(({ env, envFrom }) => [
      ...namesIn({ env, files: [] }),
      ...entriesOf(template, envFrom).map(({ from }) => from),
    ]),
  );
  const csiSecrets = csiSecretsOf(template);
  const distinct = byName(ownConfigs);
  const errorOf = (config: OwnConfig): string | undefined => {
    if (distinct.get(config.name) !== config) return "is declared twice";
    if (csiSecrets.includes(config.name))
      return "has the name of a CSI secret, which always comes from the namespace: choose another name";
    return (
      contentError(config) ??
      loginError(config) ??
      (inVariables.has(config.name) ? variableError(canonicalConfig(config)) : undefined)
    );
  };
  return ownConfigs.flatMap((config) => {
    const message = errorOf(config);
    return message === undefined ? [] : { path: ["configs", config.name], message };
  });
}

function contentError({ content, binary, secret }: OwnConfig): string | undefined {
  if (isSealed(content))
    return secret === true
      ? undefined
      : "is sealed (encrypted), but only secrets are decrypted: add secret: true";
  return binary === true && !isBase64(content)
    ? "is not valid base64, which binary: true requires"
    : undefined;
}

function loginError({ registry, secret, content }: OwnConfig): string | undefined {
  if (registry === undefined) return undefined;
  if (!registryPattern.test(registry))
    return "has an invalid registry: use HOST[:PORT][/PATH], such as ghcr.io/shop";
  return secret === true && content.includes(":")
    ? undefined
    : "is a registry login: set secret: true, and the content USER:PASSWORD";
}

function variableError(config: OwnConfig): string | undefined {
  const { content, binary } = config;
  if (needsBase64ForMark(config))
    return "begins with a byte order mark, so a variable cannot hold it: remove the mark";
  if (binary === true) return "is binary, so a variable cannot hold it: mount it as a file";
  return !isSealed(content) && Buffer.byteLength(content) > variableBytesMax
    ? `is larger than ${variableBytesMax / 1024} KiB, the limit for a variable: mount it as a file`
    : undefined;
}
