/**
 * The generator of src/kubernetes/schema/types.json. Needs kube-apiserver, etcd and kubectl on PATH.
 *
 *   bun scripts/generate-kubernetes-types.ts
 */
import { readFileSync } from "node:fs";
import { inflateRawSync } from "node:zlib";
import { fromBinary } from "@bufbuild/protobuf";
import { type DescriptorProto, FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { policyKinds, resources } from "../src/kubernetes/resources.ts";
import { gatewayVersion } from "../src/kubernetes/schema/gateway-types.ts";
import type { FieldOptions, FieldRow } from "../src/kubernetes/schema/type-table.ts";
import { type ReferenceServer, startReferenceServer } from "../test/kubernetes/reference-server.ts";

export const tableFile = new URL("../src/kubernetes/schema/types.json", import.meta.url);

const kinds = [
  ...resources.filter(({ apiVersion, kind }) => apiVersion !== gatewayVersion && !policyKinds.includes(kind)),
  { apiVersion: "autoscaling/v1", kind: "Scale" },
  { apiVersion: "autoscaling/v1", kind: "HorizontalPodAutoscaler" },
  { apiVersion: "v1", kind: "DeleteOptions" },
  { apiVersion: "authorization.k8s.io/v1", kind: "SelfSubjectAccessReview" },
  { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" },
];

/** Types that are messages in protobuf and scalars in JSON. */
const scalars = new Set(["Quantity", "IntOrString", "Time", "MicroTime"]);
/** The number of the field option `gogoproto.nullable`, which is false unless the Go field is a pointer. */
const nullableOption = 65001;

interface Schema {
  readonly $ref?: string;
  readonly allOf?: readonly Schema[];
  readonly type?: string;
  readonly format?: string;
  readonly items?: Schema;
  readonly additionalProperties?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly enum?: readonly string[];
  readonly default?: unknown;
  readonly "x-kubernetes-group-version-kind"?: readonly { group: string; version: string; kind: string }[];
  readonly "x-kubernetes-patch-merge-key"?: string;
  readonly "x-kubernetes-patch-strategy"?: string;
  readonly "x-kubernetes-list-type"?: string;
  readonly "x-kubernetes-list-map-keys"?: readonly string[];
  readonly "x-kubernetes-map-type"?: string;
}

type Messages = ReadonlyMap<string, DescriptorProto>;

/** Returns the messages of the gzipped file descriptors in a Go program, by their qualified names. */
function readMessages(program: Buffer): Messages {
  const gzipHeader = Buffer.from("1f8b08000000000002ff", "hex");
  const messages = new Map<string, DescriptorProto>();
  for (let at = program.indexOf(gzipHeader); at >= 0; at = program.indexOf(gzipHeader, at + 1)) {
    const bytes = inflateRawSync(program.subarray(at + gzipHeader.length));
    if (!bytes.subarray(0, 100).includes("k8s.io/")) continue;
    const file = fromBinary(FileDescriptorProtoSchema, bytes);
    for (const message of file.messageType) messages.set(`.${file.package}.${message.name}`, message);
  }
  return messages;
}

async function readSchemas(server: ReferenceServer): Promise<ReadonlyMap<string, Schema>> {
  const schemas: Record<string, Schema> = {};
  for (const version of new Set(kinds.map(({ apiVersion }) => apiVersion))) {
    const response = await server.fetch(`/openapi/v3/${version === "v1" ? "api" : "apis"}/${version}`);
    Object.assign(
      schemas,
      ((await response.json()) as { components: { schemas: object } }).components.schemas,
    );
  }
  return new Map(Object.entries(schemas));
}

interface WireField {
  readonly name: string;
  readonly numbers: readonly number[];
  readonly isPointer: boolean;
}

/** Lists a message's fields, including those of the nested messages that JSON inlines. */
function wireFields(messages: Messages, message: string, jsonNames: readonly string[]): WireField[] {
  return (messages.get(message)?.field ?? []).flatMap((field) => {
    const name = jsonNames.find((each) => each.toLowerCase() === field.name.toLowerCase());
    const isPointer = !field.options?.$unknown?.some(
      ({ no, data }) => no === nullableOption && data[0] === 0,
    );
    if (name !== undefined) return [{ name, numbers: [field.number], isPointer }];
    const inlined = wireFields(messages, field.typeName, jsonNames);
    return inlined.map((inner) => ({ ...inner, numbers: [field.number, ...inner.numbers] }));
  });
}

function referenceOf(schema: Schema): string | undefined {
  return (schema.allOf?.[0] ?? schema).$ref?.split("/").at(-1);
}

function optionsOf(
  field: Schema,
  item: Schema,
  itemType: Schema | undefined,
  isRequired: boolean,
): FieldOptions {
  const strategies = field["x-kubernetes-patch-strategy"]?.split(",") ?? [];
  const options = {
    required: isRequired,
    values: item.enum,
    default: typeof field.default !== "object" && field.default,
    merge: strategies.includes("merge"),
    replace: strategies.includes("replace"),
    retainKeys: strategies.includes("retainKeys"),
    mergeKey: field["x-kubernetes-patch-merge-key"],
    listKeys: field["x-kubernetes-list-type"] === "set" ? [] : field["x-kubernetes-list-map-keys"],
    atomic: (field["x-kubernetes-map-type"] ?? itemType?.["x-kubernetes-map-type"]) === "atomic",
  };
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value));
}

function formatSection(entries: Iterable<readonly [string, unknown]>): string {
  const lines = [...entries].map(([name, value]) => `"${name}":${JSON.stringify(value)}`);
  return `{\n${lines.toSorted().join(",\n")}\n}`;
}

export async function generateTable(server: ReferenceServer): Promise<string> {
  const schemas = await readSchemas(server);
  const messages = readMessages(readFileSync(Bun.which("kubectl") ?? "kubectl"));
  const names = new Map<string, string>();
  const types = new Map<string, Record<string, FieldRow>>();

  /** Adds a type with all that it refers to. Returns its name, which is qualified only if it is taken. */
  function addType(id: string): string {
    const short = id.slice(id.lastIndexOf(".") + 1);
    const known = scalars.has(short) ? short : names.get(id);
    if (known !== undefined) return known;
    const name = types.has(short) ? id.split(".").slice(-3).join(".") : short;
    const rows: Record<string, FieldRow> = {};
    names.set(id, name);
    types.set(name, rows);
    const {
      properties = {},
      required = [],
      "x-kubernetes-group-version-kind": isKind,
    } = schemas.get(id) ?? {};
    const wire = wireFields(messages, id.replace("io.k8s", ".k8s.io"), Object.keys(properties));
    for (const [key, field] of Object.entries(properties)) {
      const found = wire.find((each) => each.name === key);
      if ((isKind && key === "status") || key === "managedFields") rows[key] = ["ignored", []];
      else if (isKind && (key === "apiVersion" || key === "kind")) rows[key] = ["string", []];
      else if (found === undefined) throw new Error(`kubectl has no protobuf field for ${id}.${key}`);
      else rows[key] = rowOf(field, found, required.includes(key));
    }
    return name;
  }

  function rowOf(field: Schema, { numbers, isPointer }: WireField, isRequired: boolean): FieldRow {
    const item = field.items ?? field.additionalProperties ?? field;
    const reference = referenceOf(item);
    const prefix = field.items ? "[]" : field.additionalProperties ? "{}" : isPointer ? "*" : "";
    const type = prefix + (reference === undefined ? (item.format ?? item.type) : addType(reference));
    const options = optionsOf(field, item, schemas.get(reference ?? ""), isRequired);
    return Object.keys(options).length === 0 ? [type, numbers] : [type, numbers, options];
  }

  const roots = kinds.map(({ apiVersion, kind }) => {
    const found = [...schemas].find(([, schema]) =>
      schema["x-kubernetes-group-version-kind"]?.some(
        (each) => each.kind === kind && [each.group, each.version].filter(Boolean).join("/") === apiVersion,
      ),
    );
    if (found === undefined) throw new Error(`kube-apiserver has no schema for ${apiVersion} ${kind}`);
    return [`${apiVersion} ${kind}`, addType(found[0])] as const;
  });
  const { major, minor } = (await (await server.fetch("/version")).json()) as Record<string, string>;
  const source = `Kubernetes ${major}.${minor} (Apache-2.0) from conda-forge: /openapi/v3 of kube-apiserver, and the protobuf descriptors in kubectl. Generated by scripts/generate-kubernetes-types.ts.`;
  return `{\n"source":"${source}",\n"kinds":${formatSection(roots)},\n"types":${formatSection(types)}\n}\n`;
}

if (import.meta.main) {
  await using server = await startReferenceServer();
  await Bun.write(tableFile, await generateTable(server));
}
