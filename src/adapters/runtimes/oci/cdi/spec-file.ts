/** Reads and validates one spec file of the Container Device Interface, up to CDI 1.1.0. */
import { closeSync, constants, fstatSync, openSync, readFileSync } from "node:fs";
import * as v from "valibot";
import { LineCounter, parseDocument, visit } from "yaml";
import { cdiDevicePattern, cdiKindPattern } from "../../../../model/container/cdi.ts";
import { ok, refused, type Outcome } from "../../../../model/outcome.ts";

const fileBytesMax = 1024 * 1024;
const fieldLengthMax = 100;

const hookNames = [
  "prestart",
  "createRuntime",
  "createContainer",
  "startContainer",
  "poststart",
  "poststop",
] as const;

const matching = (pattern: RegExp, what: string) => v.pipe(v.string(), v.regex(pattern, `expected ${what}`));
const listOf = <Item extends v.GenericSchema>(item: Item) => v.nullish(v.array(item), []);

const path = matching(/^\/[^\0]*$/, "an absolute path");
const variables = listOf(matching(/^[^=\0]+=[^\0]*$/, "NAME=value"));
/** Go's YAML parser, which defines the format in practice, reads a leading zero as octal. */
const number = v.pipe(
  matching(/^(0|[1-9]\d{0,9}|0o?[0-7]{1,11})$/, "a whole number"),
  v.transform((text) => Number(text.replace(/^0(?=\d)/, "0o"))),
  v.maxValue(2 ** 32 - 1, "expected a 32-bit number"),
);

const editsSchema = v.strictObject({
  env: variables,
  deviceNodes: listOf(
    v.strictObject({
      path,
      hostPath: v.nullish(v.union([v.literal(""), path], "expected an absolute path")),
      type: v.nullish(v.picklist(["", "b", "c", "u", "p"])),
      major: v.nullish(number),
      minor: v.nullish(number),
      fileMode: v.nullish(number),
      permissions: v.nullish(matching(/^([rwm]*|none)$/, "any of r, w and m, or none")),
      uid: v.nullish(number),
      gid: v.nullish(number),
    }),
  ),
  mounts: listOf(
    v.strictObject({
      hostPath: matching(/^[^\0]+$/, "a path"),
      containerPath: path,
      type: v.nullish(v.string()),
      options: listOf(v.string()),
    }),
  ),
  hooks: listOf(
    v.strictObject({
      hookName: v.picklist(hookNames),
      path,
      args: listOf(v.string()),
      env: variables,
      timeout: v.nullish(number),
    }),
  ),
  additionalGids: listOf(number),
  // Valid, but not supported. Only the devices that need these edits are unusable.
  intelRdt: v.nullish(v.unknown()),
  netDevices: listOf(v.unknown()),
});

const specSchema = v.strictObject({
  cdiVersion: matching(/^v?[01]\.\d+\.\d+$/, "a version such as 1.1.0"),
  kind: matching(cdiKindPattern, "VENDOR/CLASS, such as nvidia.com/gpu"),
  annotations: v.nullish(v.unknown()),
  devices: v.pipe(
    v.array(
      v.strictObject({
        name: matching(cdiDevicePattern, "a name such as 0 or all"),
        annotations: v.nullish(v.unknown()),
        containerEdits: v.pipe(
          editsSchema,
          v.check(
            (edits) =>
              Object.values(edits)
                .flat()
                .some((edit) => edit !== null),
            "expected at least one edit",
          ),
        ),
      }),
    ),
    v.minLength(1, "expected at least one device"),
    v.check((all) => new Set(all.map(({ name }) => name)).size === all.length, "two devices have one name"),
  ),
  containerEdits: v.nullish(editsSchema, {}),
});

export type CdiEdits = v.InferOutput<typeof editsSchema>;
export type CdiSpec = v.InferOutput<typeof specSchema>;

/** Throws unless the file is a regular file within the size limit. */
export function readSpecText(file: string): string {
  // Without O_NONBLOCK, opening a FIFO would block the agent.
  const fd = openSync(file, constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  try {
    const stat = fstatSync(fd);
    if (!stat.isFile()) throw new Error("not a regular file");
    if (stat.size > fileBytesMax) throw new Error("larger than 1 MiB");
    return readFileSync(fd, "utf8");
  } finally {
    closeSync(fd);
  }
}

/** Parses JSON or YAML. Scalars stay strings, so that `name: 0` and `name: 1:0` keep their spelling. */
export function parseSpec(text: string): Outcome<CdiSpec, string> {
  const value = parseYaml(text.replace(/^\uFEFF/, ""));
  if (!value.ok) return value;
  // Valibot's own messages quote the value, which may be long or private.
  const message = ({ expected }: v.BaseIssue<unknown>): string => `expected ${expected}`;
  const result = v.safeParse(specSchema, value.value, { abortEarly: true, message });
  if (result.success) return ok(result.output);
  const [issue] = result.issues;
  const field = v.getDotPath(issue)?.slice(0, fieldLengthMax);
  if (field === undefined) return refused("expected a map with cdiVersion, kind and devices");
  if (issue.expected === "never") return refused(`unknown field ${field}`);
  return refused(issue.input === undefined ? `${field} is missing` : `${field}: ${issue.message}`);
}

function parseYaml(text: string): Outcome<unknown, string> {
  const lineCounter = new LineCounter();
  // The parser's own check for repeated keys takes quadratic time, which would block the agent.
  const options = { schema: "failsafe", merge: true, uniqueKeys: false, prettyErrors: false } as const;
  try {
    const document = parseDocument(text, {
      ...options,
      lineCounter,
      customTags: ["null"],
      logLevel: "error",
    });
    if (document.errors[0]?.code === "MULTIPLE_DOCS")
      return refused("expected one YAML document: remove the second ---");
    let offset = document.errors[0]?.pos[0];
    if (offset === undefined)
      visit(document, {
        Map(_key, { items, range }) {
          if (new Set(items.map(({ key }) => String(key))).size < items.length) offset ??= range?.[0];
        },
      });
    // The parser's messages may quote the file.
    return offset === undefined
      ? ok(document.toJS())
      : refused(`malformed JSON or YAML, or a repeated key, from line ${lineCounter.linePos(offset).line}`);
  } catch {
    return refused("too many aliases, or nested too deeply");
  }
}
