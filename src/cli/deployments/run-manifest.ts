/** What `muster run` declares: its flags write a manifest, and the manifest's schema makes the spec of that. */
import * as v from "valibot";
import { contentOfBytes } from "../../model/container/file-content.ts";
import { readText } from "../../manifest/plain-text.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import { contentLengthMax, parseFilePlace } from "../../manifest/container-values.ts";
import { formatPath, type PathKey } from "../../manifest/field-path.ts";
import { namePattern, textLengthMax, whyNoText } from "../../manifest/fields.ts";
import { specOf } from "../../manifest/manifest.ts";
import { writtenMode } from "../../manifest/schemas/mount-schema.ts";
import { serversMax } from "../../manifest/schemas/resolver-schema.ts";
import type { Flag, Row, WrittenFields } from "../../manifest/tables/field.ts";
import { allRows } from "../../manifest/tables/spec-fields.ts";
import type { Written } from "../../manifest/schemas/text-schemas.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { readAtMost } from "../../client/bounded-input.ts";
import { parseVariable, type Variable } from "../terminal/variables.ts";
import { nameOf, ownFlags, type Typed } from "./run-flags.ts";
import { parseFileFrom, parseVariableFrom } from "./from-flags.ts";

export interface RunLine {
  readonly image: string;
  readonly command: readonly string[];
  readonly namespace: string;
  readonly typed: Typed;
  /** Prints a note on input that is taken as it is, but may not be meant so. */
  readonly note: (text: string) => Promise<void>;
}

/** Reads the files that flags name; throws a usage failure for what cannot be read or does not fit together. */
export async function specOfRun(line: RunLine, signal: AbortSignal): Promise<DeploymentSpec> {
  const { dns, ...manifest } = await manifestOf(line, signal);
  // A manifest names three resolvers at most, and `--dns` any number: the others go past the schema.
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
    // Beside the flags of `scale` it is only the default of its own flag.
    ...(fields["scale"] === undefined ? {} : { replicas: undefined }),
    name: fields["name"] ?? nameOfImage(image),
    image,
    command: command.length === 0 ? undefined : command,
    env: withNamed(await variablesOf(line, signal), typed),
    files: [...(await filesOf(typed, signal)), ...typed(ownFlags.fileFrom).map(flag(parseFileFrom))],
    // The flag's default is a service's.
    restart: fields["job"] !== undefined && restart === ownFlags.restart.default ? undefined : restart,
    restartLimit,
  };
}

/** Undefined where no flag of the row was typed. Several flags of one list add to it, in the row's order. */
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

/** Of `NAME=value` lines with one name the last counts, where a manifest would refuse the second. */
function linesOf(one: Flag, lines: readonly string[]): readonly string[] {
  const last = new Map<string, string>();
  for (const line of lines) {
    const name = line.slice(0, line.indexOf("="));
    const why = whyNoText(line);
    if (why !== undefined) throw usageFailure(`${nameOf(one)}: the value of ${name} ${why}`);
    last.set(name, line);
  }
  for (const [name, line] of last)
    if (line.length - `${name}=`.length > textLengthMax)
      throw usageFailure(`${nameOf(one)}: the value of ${name} is longer than ${textLengthMax} characters`);
  return [...last.values()];
}

export function checked(manifest: WrittenFields, namespace: string): DeploymentSpec {
  const spec = specOf({ value: manifest, place: (path) => ({ path: placeWords(path) }) }, namespace);
  if (spec.ok) return spec.value;
  const fault = spec.error.find(({ path }) => path?.startsWith("--")) ?? spec.error[0];
  throw usageFailure(`${fault?.path ?? ""}${fault?.message ?? ""}`);
}

/** What stands before a fault. Each text was checked with its flag, so this is mostly one of fields that do not fit together. */
function placeWords(path: readonly PathKey[]): string {
  const [field, member] = path;
  if (field === "after") return member === undefined ? "--after: " : `--after ${member}: `;
  if (field === "place" && member === "on") return "--constraint ";
  return field === undefined ? "" : `${formatPath(path)}: `;
}

/** `registry.example.com/team/my_app:1.2` is named `my-app`. */
export function nameOfImage(image: string): string {
  const path = image.replace(/@.*$/, "").split("/").at(-1) ?? "";
  const name = path.replace(/:.*$/, "").replace(/[._]+/g, "-").slice(0, 63).replace(/-+$/, "");
  if (namePattern.test(name)) return name;
  throw usageFailure(`no name can be made of ${image}`, "give one with --name");
}

/** Only a map has room for a variable from a config, which goes before a text of the same name. */
function withNamed(lines: readonly string[], typed: Typed): Written {
  const named = typed(ownFlags.envFrom).map(flag(parseVariableFrom));
  if (named.length === 0) return lines;
  const texts = lines.map(
    (line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)] as const,
  );
  return Object.fromEntries<Written>([...texts, ...named]);
}

async function variablesOf({ typed, note }: RunLine, signal: AbortSignal): Promise<readonly string[]> {
  const ofFiles = await Promise.all(typed(ownFlags.envFile).map((path) => variablesIn(path, signal)));
  const doubtful = ofFiles
    .flat()
    .flatMap(([name, value]) => (/^(["']).*\1$|\s#|\s$/.test(value) ? name : []));
  if (doubtful.length > 0)
    await note(
      `--env-file: quotes, a comment or a trailing space are part of the value, as with docker run: ${doubtful.join(", ")}`,
    );
  const variables = [...ofFiles, ...typed(ownFlags.env).map(flag(parseVariable))].flat();
  return linesOf(
    ownFlags.env,
    variables.map((variable) => variable.join("=")),
  );
}

/** Empty lines and those that begin with # say nothing, and white space before a name does not count. */
async function variablesIn(path: string, signal: AbortSignal): Promise<readonly Variable[]> {
  const bytes = await bytesIn("--env-file", path, signal);
  const { text: all, unreadable } = readText(bytes);
  if (unreadable !== undefined && contentOfBytes(bytes).binary === true)
    throw usageFailure(`--env-file: ${path} is no text in UTF-8`, "save it as UTF-8");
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
  return usageFailure(`${flag}: ${source} is larger than ${contentLengthMax / 1024} Ki characters`);
}
