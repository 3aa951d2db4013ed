/**
 * Builds the spec for `muster run`: the flags are converted to a manifest, which the manifest schema then
 * validates and converts.
 */
import * as v from "valibot";
import { contentOfBytes } from "../../../model/container/file-content.ts";
import { readText } from "../../../manifest/yaml/decoding.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { contentLengthMax, parseFilePlace } from "../../../manifest/values/container.ts";
import { formatPath, type PathKey } from "../../../manifest/field-path.ts";
import { namePattern, textLengthMax, invalidTextReason } from "../../../manifest/values/fields.ts";
import { specOf } from "../../../manifest/manifest.ts";
import { writtenMode } from "../../../manifest/schemas/mount-schema.ts";
import { serversMax } from "../../../manifest/schemas/resolver-schema.ts";
import type { Flag, Row, WrittenFields } from "../../../manifest/tables/field.ts";
import { allRows } from "../../../manifest/tables/spec-fields.ts";
import type { Written } from "../../../manifest/schemas/text-schemas.ts";
import { usageFailure } from "../../terminal/failure.ts";
import type { EnvSource } from "../../../manifest/compose/files/env-files.ts";
import { flag } from "../../terminal/flags.ts";
import { readAtMost } from "../../../client/bounded-input.ts";
import { parseVariable, type Variable } from "../../terminal/variables.ts";
import { nameOf, ownFlags, type Typed } from "./flags.ts";
import { parseFileFrom, parseVariableFrom } from "./config-flags.ts";

export interface RunLine {
  readonly image: string;
  readonly command: readonly string[];
  readonly namespace: string;
  readonly typed: Typed;
  readonly envFiles: readonly EnvSource[];
  /** Prints a note about input that is accepted unchanged but may be a mistake. */
  readonly note: (text: string) => Promise<void>;
}

/**
 * Returns the spec for a command line, and reads the files that its flags name. Throws a usage failure for an
 * unreadable file or conflicting flags.
 */
export async function specOfRun(line: RunLine, signal: AbortSignal): Promise<DeploymentSpec> {
  const { dns, ...manifest } = await manifestOf(line, signal);
  // A manifest allows at most three DNS servers, but `--dns` allows any number, so the extra servers bypass
  // the schema.
  const { servers = [], ...resolvers } = v.parse(v.record(v.string(), v.array(v.string())), dns ?? {});
  const value = { ...manifest, dns: { ...resolvers, servers: servers.slice(0, serversMax) } };
  const spec = checked(value, line.namespace);
  if (servers.length <= serversMax) return spec;
  return { ...spec, template: { ...spec.template, resolvers: { ...spec.template.resolvers, servers } } };
}

export async function manifestOf(line: RunLine, signal: AbortSignal): Promise<WrittenFields> {
  const { image, command, typed } = line;
  const fields: WrittenFields = Object.fromEntries(allRows.map((row) => [row.name, fieldOf(row, typed)]));
  const [restart, restartLimit] = typed(ownFlags.restart).flatMap((text) => text.split(":"));
  return {
    ...fields,
    // `--replicas` conflicts with the autoscaling flags, so with those flags `replicas` holds only its
    // default value. Drop that default.
    ...(fields["scale"] === undefined ? {} : { replicas: undefined }),
    name: fields["name"] ?? nameOfImage(image),
    image,
    command: command.length === 0 ? undefined : command,
    env: withEnvFrom(await variablesOf(line, signal), typed),
    files: [...(await filesOf(typed, signal)), ...typed(ownFlags.fileFrom).map(flag(parseFileFrom))],
    // The default of `--restart` is meant for services and does not apply to jobs.
    restart: fields["job"] !== undefined && restart === ownFlags.restart.default ? undefined : restart,
    restartLimit,
  };
}

/**
 * Returns the value of a manifest field, or undefined if none of its flags was given. If several flags fill
 * one list, their values are concatenated in the order in which the field table lists the flags.
 */
function fieldOf({ flags }: Row, typed: Typed): Written | undefined {
  const given = flags.filter((one) => typed(one).length > 0);
  const [first] = given;
  if (first === undefined) return undefined;
  if (first.member !== undefined)
    return Object.fromEntries(given.map((one) => [one.member, writtenBy(one, typed(one))]));
  return first.repeats === undefined
    ? writtenBy(first, typed(first))
    : given.flatMap((one) => writtenBy(one, typed(one)) ?? []);
}

function writtenBy(one: Flag, texts: readonly string[]): Written | undefined {
  if (one.repeats === "lines") return linesOf(one, texts);
  const values = one.translate === undefined ? texts : texts.map(flag(one.translate));
  return one.repeats === undefined ? values[0] : values;
}

/**
 * Validates `NAME=value` lines, and keeps only the last line for each name, because a manifest rejects
 * duplicate names.
 */
function linesOf(one: Flag, lines: readonly string[]): readonly string[] {
  const last = new Map<string, string>();
  for (const line of lines) {
    const name = line.slice(0, line.indexOf("="));
    const why = invalidTextReason(line);
    if (why !== undefined) throw usageFailure(`${nameOf(one)}: the value of ${name} ${why}`);
    last.set(name, line);
  }
  for (const [name, line] of last)
    if (line.length - `${name}=`.length > textLengthMax)
      throw usageFailure(`${nameOf(one)}: the value of ${name} is longer than ${textLengthMax} characters`);
  return [...last.values()];
}

export function checked(manifest: WrittenFields, namespace: string): DeploymentSpec {
  const spec = specOf({ value: manifest, place: (path) => ({ path: formatErrorPrefix(path) }) }, namespace);
  if (spec.ok) return spec.value;
  const fault = spec.error.find(({ path }) => path?.startsWith("--")) ?? spec.error[0];
  throw usageFailure(`${fault?.path ?? ""}${fault?.message ?? ""}`);
}

/**
 * Returns the prefix of a validation error, which names the flag or field. Each flag was already validated on
 * its own, so the error is usually a conflict between fields.
 */
function formatErrorPrefix(path: readonly PathKey[]): string {
  const [field, member] = path;
  if (field === "after") return member === undefined ? "--after: " : `--after ${member}: `;
  if (field === "place" && member === "on") return "--constraint ";
  return field === undefined ? "" : `${formatPath(path)}: `;
}

/** Derives a deployment name from an image: `registry.example.com/team/my_app:1.2` becomes `my-app`. */
function nameOfImage(image: string): string {
  const path = image.replace(/@.*$/, "").split("/").at(-1) ?? "";
  const name = path.replace(/:.*$/, "").replace(/[._]+/g, "-").slice(0, 63).replace(/-+$/, "");
  if (namePattern.test(name)) return name;
  throw usageFailure(`cannot derive a deployment name from ${image}`, "specify one with --name");
}

/**
 * Adds the `--env-from` variables, which override plain variables of the same name. The result is then a map,
 * because the manifest's list form (`NAME=value`) cannot reference a config or secret.
 */
function withEnvFrom(lines: readonly string[], typed: Typed): Written {
  const named = typed(ownFlags.envFrom).map(flag(parseVariableFrom));
  if (named.length === 0) return lines;
  const texts = lines.map(
    (line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)] as const,
  );
  return Object.fromEntries<Written>([...texts, ...named]);
}

async function variablesOf(
  { typed, envFiles, note }: RunLine,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const ofFiles = await Promise.all(envFiles.map((file) => variablesIn(file, signal)));
  const suspiciousNames = ofFiles
    .flat()
    .flatMap(([name, value]) => (/^(["']).*\1$|\s#|\s$/.test(value) ? name : []));
  if (suspiciousNames.length > 0)
    await note(
      `--env-file: quotes, a comment or a trailing space are part of the value, as with docker run: ${suspiciousNames.join(", ")}`,
    );
  const variables = [...ofFiles, ...typed(ownFlags.env).map(flag(parseVariable))].flat();
  return linesOf(
    ownFlags.env,
    variables.map((variable) => variable.join("=")),
  );
}

/** Parses an env file. Empty lines, lines that begin with # and leading white space are ignored. */
async function variablesIn(file: EnvSource, signal: AbortSignal): Promise<readonly Variable[]> {
  const path = typeof file === "string" ? file : file.name;
  const bytes = typeof file === "string" ? await bytesIn("--env-file", file, signal) : file.content;
  const { text: all, unreadable } = readText(bytes);
  if (unreadable !== undefined && contentOfBytes(bytes).binary === true)
    throw usageFailure(`--env-file: ${path} is not UTF-8 text`, "save it as UTF-8");
  const lines = all.replace(/^\ufeff/, "").split(/\r\n?|\n/);
  return lines.flatMap((text, index): readonly Variable[] => {
    const line = text.trimStart();
    if (line === "" || line.startsWith("#")) return [];
    const parsed = parseVariable(line);
    if (parsed.ok) return parsed.value;
    throw usageFailure(`--env-file: ${path}:${index + 1} ${parsed.error}`);
  });
}

async function filesOf(typed: Typed, signal: AbortSignal): Promise<readonly Written[]> {
  const { file, secret } = ownFlags;
  const files = [file, secret].flatMap((one) =>
    typed(one).map(async (text) => {
      const { source, mode, ...place } = flag(parseFilePlace)(text);
      const { content, binary = false } = contentOfBytes(await bytesIn(nameOf(one), source, signal));
      if (content.length > contentLengthMax) throw tooLarge(nameOf(one), source);
      return { ...place, mode: writtenMode(mode), content, binary: `${binary}`, secret: `${one === secret}` };
    }),
  );
  return Promise.all(files);
}

async function bytesIn(flag: string, source: string, signal: AbortSignal): Promise<Uint8Array> {
  try {
    if ((await Bun.file(source).stat()).isDirectory())
      throw usageFailure(`${flag}: ${source} is a directory`);
    const bytes = await readAtMost(source, 4 * contentLengthMax, signal);
    if (bytes === undefined) throw tooLarge(flag, source);
    return bytes;
  } catch (error) {
    if (error instanceof Error && "code" in error && typeof error.code === "string" && "syscall" in error)
      throw usageFailure(`${flag}: cannot read ${source}: ${error.message}`);
    throw error;
  }
}

function tooLarge(flag: string, source: string): Error {
  return usageFailure(`${flag}: ${source} is longer than the limit of ${contentLengthMax} characters`);
}
