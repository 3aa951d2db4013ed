/**
 * Lists everything that the schemas of src/wire accept, with one line per field and literal value:
 *
 *     log-entry(kind=declare).spec.template.containers[].ports[].protocol=udp
 *
 * A line describes a value's position in the encoded data, not how its schema is written. Schemas can
 * therefore be split, merged and moved.
 */
import { join } from "node:path";
import { Glob } from "bun";

/**
 * The schemas that decode a complete message or record, by their export name in src/wire or src/node, with
 * the prefix of their lines. Request schemas come from `methods`.
 */
const wholes = {
  csiRecordSchema: "csi-record",
  membershipMessageSchema: "gossip",
  fullStateSchema: "full-state",
  routingMessageSchema: "routing-message",
  savedRoutingSchema: "routing-state",
  queryTaskSchema: "query-task",
  queryRowSchema: "query-row",
  groupMessagesSchema: "consensus",
  heartbeatBatchSchema: "beats",
  directoryMessageSchema: "directory",
  endpointsMessageSchema: "following",
  timedRequestSchema: "timed-request",
  timedResponseSchema: "timed-response",
  relayRequestSchema: "detour",
  relayResponseSchema: "detour-answer",
  relayedMessageSchema: "detour-passed-on",
  cohortCommandSchema: "log-entry",
  cohortStateSchema: "snapshot",
  hardStateSchema: "stored-hard-state",
  promiseTableRecordSchema: "stored-promise",
  storedCrashOutputSchema: "stored-last-words",
  keptOutputSchema: "stored-run-output",
  attachHeaderSchema: "attach-header",
  copyHeaderSchema: "copy-header",
  movingVolumeSchema: "volume-copy-header",
  snapshotFetchSchema: "snapshots.fetch",
  snapshotArchiveSchema: "snapshots.archive",
  blobRangeSchema: "image-blob-header",
  copyFrameSchema: "copy-frame",
  eventsHeaderSchema: "events-header",
  execHeaderSchema: "exec-header",
  execInputSchema: "exec-input",
  execOutputSchema: "exec-output",
  forwardHeaderSchema: "forward-header",
  logsHeaderSchema: "logs-header",
  historyRequestSchema: "log-history-header",
  historyItemsSchema: "log-history-items",
  logLinesSchema: "log-lines",
  statusUpdatesFrameSchema: "bulletins-frame",
  cohortViewSchema: "cohort-view",
  deploymentViewSchema: "deployment-view",
  knownInvitesSchema: "invites-view",
  nodeNetworkViewSchema: "network-view",
  promiseViewsSchema: "promises-view",
  nodeUsageViewSchema: "usage-view",
  volumeViewsSchema: "volumes-view",
};

export interface Protocol {
  readonly lines: readonly string[];
  /** Exported schemas whose fields appear in no line. */
  readonly unreached: readonly string[];
}

/** Returns the protocol of a source tree, either this clone or a release. `tree` contains `src`. */
export async function protocolIn(tree: string): Promise<Protocol> {
  const exported = await exportsIn(tree);
  const roots = [
    ...Object.entries(wholes).map(([name, path]) => [path, exported.get(name)] as const),
    ...Object.values(fieldsOf(exported.get("methods")))
      .map(fieldsOf)
      .flatMap(({ name, request, response }) => [
        [`question ${String(name)}`, request] as const,
        [`answer ${String(name)}`, response] as const,
      ]),
  ].filter(([, schema]) => isSchema(schema));
  const reached = new Set<unknown>();
  const lines = roots.flatMap(([path, schema]) => [path, ...linesOf(schema, path, reached)]);
  const isReached = (schema: unknown): boolean =>
    reached.has(schema) || listOf(fieldsOf(schema)["options"]).some((option) => reached.has(option));
  const hasFields = (schema: unknown): boolean => linesOf(schema, "").some((line) => line.includes("."));
  const unreached = [...exported].filter(([, one]) => isSchema(one) && hasFields(one) && !isReached(one));
  return { lines: [...new Set(lines)].toSorted(), unreached: unreached.map(([name]) => name) };
}

/** Returns all exports of src/wire, and the schemas of `wholes` that src/node defines. */
async function exportsIn(tree: string): Promise<ReadonlyMap<string, unknown>> {
  const exported = new Map<string, unknown>();
  for (const file of new Glob("src/{wire,node}/**/*.ts").scanSync(tree)) {
    const [path, isWire] = [join(tree, file), file.startsWith("src/wire/")];
    const text = await Bun.file(path).text();
    const wanted = Object.keys(wholes).filter((name) => text.includes(`export const ${name}`));
    if (file.endsWith(".test.ts") || !(isWire || wanted.length > 0)) continue;
    for (const [name, value] of Object.entries(await import(path)))
      if (isWire || wanted.includes(name)) exported.set(name, value);
  }
  return exported;
}

/** Returns the lines for a valibot schema at `path`. Every visited schema is added to `reached`. */
export function linesOf(schema: unknown, path: string, reached = new Set<unknown>()): readonly string[] {
  if (!isSchema(schema)) return [];
  reached.add(schema);
  const at = (inner: unknown, step = ""): readonly string[] => linesOf(inner, path + step, reached);
  const { type, pipe, entries, options, literal, key, wrapped, item, items, value, rest, getter } =
    fieldsOf(schema);
  if (pipe !== undefined) return listOf(pipe).flatMap((step) => at(step));
  if (type === "literal") return [`${path}=${String(literal)}`];
  if (type === "picklist" || type === "enum") return listOf(options).map((word) => `${path}=${String(word)}`);
  if (typeof getter === "function") return at(getter(undefined));
  const tag = typeof key === "string" ? key : "kind";
  return [
    ...Object.entries(fieldsOf(entries)).flatMap(([name, field]) => [
      `${path}.${name}`,
      ...at(field, `.${name}`),
    ]),
    ...listOf(options).flatMap((option) => casesOf(option, tag, path, reached)),
    ...listOf(items).flatMap((one, index) => at(one, `[${index}]`)),
    ...at(wrapped),
    ...at(item, "[]"),
    ...at(value ?? rest, "{}"),
  ];
}

/** Returns the lines for one variant of a union. Its fields are listed once for each value of its tag. */
function casesOf(option: unknown, tag: string, path: string, reached: Set<unknown>): readonly string[] {
  const words = linesOf(fieldsOf(fieldsOf(option)["entries"])[tag], tag, reached);
  if (words.length === 0) return linesOf(option, path, reached);
  const fields = linesOf(option, "", reached).filter((line) => line.split("=")[0] !== `.${tag}`);
  return words.flatMap((word) => ["", ...fields].map((field) => `${path}(${word})${field}`));
}

/** Returns whether a line describes a field or value nested inside `path`. */
export function isBelow(line: string, path: string): boolean {
  return line.startsWith(path) && /[.[({=]/.test(line.charAt(path.length));
}

const sameAs = " is as ";
const foldedLinesMin = 4;

/**
 * Shortens the list for readability: a repeated structure, such as a template, becomes one line that refers
 * to its first occurrence.
 */
export function folded(lines: readonly string[], firsts = new Map<string, string>()): readonly string[] {
  const [path, ...rest] = lines;
  if (path === undefined) return [];
  const below = rest.filter((line) => isBelow(line, path));
  const shape = below.map((line) => line.slice(path.length)).join();
  const first = firsts.get(shape);
  if (first === undefined && below.length >= foldedLinesMin) firsts.set(shape, path);
  const own = first === undefined ? [path, ...folded(below, firsts)] : [path + sameAs + first];
  return [
    ...own,
    ...folded(
      rest.filter((line) => !isBelow(line, path)),
      firsts,
    ),
  ];
}

export function unfolded(written: readonly string[]): readonly string[] {
  const lines: string[] = [];
  for (const [path = "", first] of written.map((line) => line.split(sameAs))) {
    const below =
      first === undefined
        ? []
        : lines.filter((line) => isBelow(line, first)).map((line) => line.slice(first.length));
    lines.push(path, ...below.map((end) => path + end));
  }
  return lines;
}

function isSchema(value: unknown): boolean {
  return fieldsOf(value)["kind"] === "schema";
}

function fieldsOf(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null ? { ...value } : {};
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}
