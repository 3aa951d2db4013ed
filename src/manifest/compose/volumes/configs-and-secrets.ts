/**
 * Translates the `configs` and `secrets` of a Compose service into the manifest's `files`. The files are
 * marked as secret, so Muster never displays their content.
 */
import { resolve } from "node:path";
import { contentOfBytes } from "../../../model/container/file-content.ts";
import { secretBytesMax } from "../../../model/container/secret-file.ts";
import { describe } from "../../validation/check.ts";
import { readText } from "../../yaml/decoding.ts";
import type { Written } from "../../schemas/text-schemas.ts";
import type { DraftValue } from "../services/draft.ts";
import { expectFlag, expectList, expectMap, expectText, remarkIgnored } from "../files/expect.ts";
import { sectionKeys } from "../files/section-keys.ts";
import { noteIgnoredLabels } from "../services/ignored-labels.ts";
import type { ServiceContext } from "../services/service-context.ts";
import { memberOf, textOf, type MapTree, type TextTree, type Tree } from "../files/tree.ts";
import { secretFileSource } from "../secrets/secret-values.ts";
import { parseConfigName } from "../../schemas/variable-schema.ts";

const folders = { configs: "/", secrets: "/run/secrets/" } as const;

/** Returns the files. If two have the same target path, the last one wins. */
export function storedFilesOf(service: MapTree, context: ServiceContext): readonly DraftValue[] {
  const files = new Map<string, DraftValue>();
  for (const kind of ["configs", "secrets"] as const)
    for (const item of expectList(memberOf(service, kind), kind, context.report)) {
      const file = fileOf(item, kind, context);
      if (file !== undefined) files.set(file.path, { value: file.value, from: item });
    }
  return [...files.values()];
}

function fileOf(
  item: Tree,
  kind: keyof typeof folders,
  context: ServiceContext,
): { readonly path: string; readonly value: { readonly [key: string]: Written } } | undefined {
  const { report, project } = context;
  const map =
    item.kind === "map" ? expectMap(item, ["source", "target", "uid", "gid", "mode"], report) : undefined;
  const source = expectText(item.kind === "map" ? memberOf(map, "source") : item, "a name", report);
  if (source === undefined) return undefined;
  const declared = memberOf(memberOf(project.tree, kind), source.value);
  if (declared === undefined) {
    report.refuse(source.at, `${describe(source.value)} is not defined in the top-level ${kind}`);
    return undefined;
  }
  const content = originOf(declared, { kind, key: source }, context);
  const word = (key: string): string | undefined => expectText(memberOf(map, key), "a string", report)?.value;
  const target = word("target") ?? source.value;
  const path = target.startsWith("/") ? target : `${folders[kind]}${target}`;
  const [uid, gid] = [word("uid"), word("gid")];
  const owner = uid === undefined && gid === undefined ? {} : { owner: `${uid ?? "0"}:${gid ?? "0"}` };
  return content === undefined
    ? undefined
    : { path, value: { path, ...content, mode: modeOf(map, context), ...owner } };
}

/**
 * Returns the file mode, which is always read as octal. Warns if it is ambiguous: YAML reads a number without
 * a leading zero as decimal, so a generated file may have 420 for 0644.
 */
function modeOf(file: MapTree | undefined, { report }: ServiceContext): string {
  const mode = expectText(memberOf(file, "mode"), "a string", report);
  if (mode === undefined) return "0444";
  const { value, at } = mode;
  if (/^[1-7][0-7]{2}$/.test(value) && Number(value) <= 0o777) {
    const decimal = `0${Number(value).toString(8)}`;
    report.note(
      at,
      `${value} is read in octal: write 0${value}, or ${decimal} if the decimal number is meant`,
    );
  }
  return value;
}

/**
 * Returns the file's content, or for an `external` entry the name of a Muster config or secret in the
 * namespace. That name is the entry's `name` field, or else its key.
 */
function originOf(
  declared: Tree,
  { kind, key }: { readonly kind: keyof typeof folders; readonly key: TextTree },
  context: ServiceContext,
): { readonly [key: string]: Written } | undefined {
  const { report } = context;
  const map = expectMap(declared, sectionKeys[kind], report);
  noteIgnoredLabels(map, report);
  const options = memberOf(map, "driver_opts");
  if (options !== undefined) report.note(options.at, "driver_opts is ignored: secrets have no drivers");
  const external = memberOf(map, "external");
  if (external === undefined || (external.kind !== "map" && expectFlag(external, report) !== true)) {
    remarkIgnored(map, ["name"], "without external, the content is part of the deployment", report);
    const content = contentOf(declared, map, context);
    if (content === undefined) return undefined;
    return secretFileSource(content.content, declared, report) ?? { ...content, secret: "true" };
  }
  for (const other of ["file", "environment", "content"]) {
    const given = memberOf(map, other);
    if (given !== undefined) report.refuse(given.at, `${other} cannot be combined with external`);
  }
  const name = expectText(memberOf(map, "name") ?? memberOf(external, "name"), "a name", report) ?? key;
  const parsed = parseConfigName(name.value);
  if (parsed.ok) return { from: parsed.value };
  report.refuse(name.at, parsed.error);
  return undefined;
}

type Content = { readonly content: string; readonly binary?: "true" };

function contentOf(declared: Tree, map: MapTree | undefined, context: ServiceContext): Content | undefined {
  const { report } = context;
  for (const key of ["driver", "template_driver"]) {
    const driver = memberOf(map, key);
    if (driver !== undefined) report.refuse(driver.at, `${key} is not supported: name a file with file`);
  }
  const sources = ["content", "environment", "file"].filter(
    (key) => textOf(memberOf(map, key)) !== undefined,
  );
  for (const key of sources.slice(1))
    report.note(memberOf(map, key)?.at ?? declared.at, `${key} is ignored, because ${sources[0]} is set too`);
  const content = textOf(memberOf(map, "content"));
  if (content !== undefined) return { content };
  const variable = expectText(memberOf(map, "environment"), "the name of a variable", report);
  if (variable !== undefined) {
    const value = variable.at.source.lookup(variable.value);
    if (value === undefined)
      report.refuse(variable.at, `the variable ${describe(variable.value)} is not set`);
    return value === undefined ? undefined : { content: value };
  }
  const file = expectText(memberOf(map, "file"), "a path", report);
  if (file !== undefined) return contentIn(file, context);
  report.refuse(declared.at, "has no content: set file or environment");
  return undefined;
}

function contentIn(file: TextTree, { composeHost, report }: ServiceContext): Content | undefined {
  const read = composeHost.read(resolve(file.at.source.folder, file.value));
  if (!read.ok) {
    report.refuse(file.at, `${describe(file.value)} ${read.error.message}`);
    return undefined;
  }
  if (read.value.byteLength > secretBytesMax) {
    const why = `is larger than ${secretBytesMax / 1024} KiB`;
    report.refuse(file.at, `${describe(file.value)} ${why}: put it into a volume or the image`);
    return undefined;
  }
  const { content, binary } = contentOfBytes(read.value);
  if (binary !== true) return { content };
  const { text, unreadable } = readText(read.value);
  if (unreadable !== undefined) return { content, binary: "true" };
  report.remark(
    file.at,
    `${describe(file.value)} is text in UTF-16, and the container gets it in UTF-8`,
    /^files/,
  );
  return { content: text };
}
