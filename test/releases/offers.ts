/**
 * The public interface that scripts and programs can rely on, one line per item: commands, flags, routes and
 * their fields, manifest fields, and settings.
 */
import * as v from "valibot";

export interface Program {
  /** Runs a command and returns its output. */
  readonly prints: (...words: readonly string[]) => Promise<string>;
  /** The socket of one of its agents. */
  readonly socketPath: string;
}

export async function offersOf({ prints, socketPath }: Program): Promise<readonly string[]> {
  const fields = await prints("explain", "--recursive", "--json");
  const settings = await prints("up", "--show-config", "--config", "/dev/null", "--json");
  const api = await fetch("http://muster/v1/openapi.json", { unix: socketPath });
  const lines = [
    ...(await commandsBelow([], prints)),
    ...(await hiddenAliases(prints)),
    ...manifestFields(v.parse(v.array(fieldSchema), JSON.parse(fields))),
    ...v
      .parse(v.array(v.object({ setting: v.string() })), JSON.parse(settings))
      .map(({ setting }) => `setting ${setting}`),
    ...routesOf(v.parse(apiSchema, await api.json())),
  ];
  return [...new Set(lines)].toSorted();
}

/** Returns the lines of the commands that still work but that `muster --help` does not list. */
async function hiddenAliases(prints: Program["prints"]): Promise<readonly string[]> {
  const exists = /^Usage: muster (entrance|ingress)/.test(await prints("entrance", "--help"));
  return exists ? commandsBelow(["entrance"], prints) : [];
}

async function commandsBelow(
  words: readonly string[],
  prints: Program["prints"],
): Promise<readonly string[]> {
  const help = await prints(...words, "--help");
  const command = ["command muster", ...words].join(" ");
  const flags = termsUnder("Options", help).flatMap((term) => term.match(/(?<=^|, )-[\w-]+/g) ?? []);
  const lines = [command, ...flags.map((flag) => `${command} ${flag}`)];
  for (const term of termsUnder("Commands", help)) {
    const [name = "", ...aliases] = term.split(" ", 1).join().split("|");
    lines.push(...aliases.map((alias) => `${command} ${alias}`));
    if (name !== "help") lines.push(...(await commandsBelow([...words, name], prints)));
  }
  return lines;
}

/** Returns the left column of the help sections with this heading. */
function termsUnder(heading: string, help: string): readonly string[] {
  const parts = help.split("\n\n").filter((part) => part.startsWith(`${heading}:`));
  return parts.flatMap((part) => part.match(/(?<=^ {2})\S+( \S+)*/gm) ?? []);
}

interface Field {
  readonly path: string;
  readonly fields: readonly Field[];
}

const fieldSchema: v.GenericSchema<Field> = v.object({
  path: v.string(),
  fields: v.array(v.lazy(() => fieldSchema)),
});

function manifestFields(fields: readonly Field[]): readonly string[] {
  return fields.flatMap((field) => [`manifest ${field.path}`, ...manifestFields(field.fields)]);
}

const anyObject = v.record(v.string(), v.unknown());
const bodySchema = v.object({
  content: v.optional(v.record(v.string(), v.object({ schema: v.optional(v.unknown()) })), {}),
});
const operationSchema = v.object({
  parameters: v.optional(v.array(v.object({ name: v.string(), in: v.string() })), []),
  requestBody: v.optional(bodySchema, {}),
  responses: v.record(v.string(), bodySchema),
});
const apiSchema = v.object({
  paths: v.record(v.string(), v.record(v.string(), operationSchema)),
  components: v.object({ schemas: anyObject }),
});

function routesOf({ paths, components }: v.InferOutput<typeof apiSchema>): readonly string[] {
  const inBody = (at: string, { content }: v.InferOutput<typeof bodySchema>): readonly string[] =>
    Object.entries(content).flatMap(([type, { schema }]) => [
      `${at} ${type}`,
      ...jsonFields(schema, `${at} ${type} `, components.schemas),
    ]);
  return Object.entries(paths).flatMap(([path, operations]) =>
    Object.entries(operations).flatMap(([method, { parameters, requestBody, responses }]) => {
      const route = `route ${method.toUpperCase()} ${path}`;
      return [
        route,
        ...parameters.map((parameter) => `${route} ${parameter.in} ${parameter.name}`),
        ...inBody(`${route} takes`, requestBody),
        ...Object.entries(responses).flatMap(([status, body]) =>
          status.startsWith("2") ? inBody(`${route} answers`, body) : [],
        ),
      ];
    }),
  );
}

const schemas = v.optional(v.array(v.unknown()), []);
const jsonSchema = v.object({
  $ref: v.optional(v.string()),
  properties: v.optional(anyObject, {}),
  items: v.optional(v.unknown()),
  additionalProperties: v.optional(v.unknown()),
  oneOf: schemas,
  anyOf: schemas,
  allOf: schemas,
});

/**
 * Lists the fields of a JSON schema. `named` has the targets of references, and each is followed at most once
 * per path.
 */
function jsonFields(
  schema: unknown,
  path: string,
  named: Readonly<Record<string, unknown>>,
): readonly string[] {
  if (typeof schema !== "object") return [];
  const { $ref, properties, items, additionalProperties, oneOf, anyOf, allOf } = v.parse(jsonSchema, schema);
  if ($ref !== undefined) {
    const { [$ref.replace(/.*\//, "")]: found, ...others } = named;
    return jsonFields(found, path, others);
  }
  return [
    ...Object.entries(properties).flatMap(([name, field]) => [
      `${path}.${name}`,
      ...jsonFields(field, `${path}.${name}`, named),
    ]),
    ...jsonFields(items, `${path}[]`, named),
    ...jsonFields(additionalProperties, `${path}{}`, named),
    ...[...oneOf, ...anyOf, ...allOf].flatMap((one) => jsonFields(one, path, named)),
  ];
}
