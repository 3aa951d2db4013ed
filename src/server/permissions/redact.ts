/**
 * Redaction of every JSON response, stream item and error sent to a caller who is not an operator. Redaction
 * depends on the shape of the data and not on the HTTP route, so new routes and fields are covered
 * automatically.
 */
import { redactCauses } from "../../model/causes/redact.ts";
import { objectNameOf } from "../../model/cohort/conflict.ts";
import { hasNamespace, hasRoleIn, hasRole, type Caller } from "../../model/permissions/caller.ts";
import { withheld, withheldHashes, withheldSpec } from "../../model/permissions/redaction.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { isMap } from "../../model/is-map.ts";
import { redactQuotaUsers } from "../../format/quota.ts";

/** Fields that may hold a password or the names of a volume's files, wherever they occur. */
const privateFields = ["command", "entrypoint", "args", "env", "headers", "content", "differingFiles"];
/** Fields that are maps with user-defined keys. Only the password hashes in these maps are redacted. */
const userMaps = ["labels", "programs"];

interface Reader {
  readonly caller: Caller;
  /** Whether the caller is an editor of the namespace that the data belongs to. */
  readonly seesPasswords: boolean;
}

/**
 * Returns `value` without the parts that the caller may not read. `namespace` is the namespace in the
 * request's URL path.
 */
export function redacted<T>(caller: Caller, value: T, namespace?: string): T {
  if (hasRole(caller, "operator")) return value;
  // The shape stays the same: only strings are replaced, and optional fields removed.
  return redactedValue(readerOf(caller, namespace), value) as T;
}

function readerOf(caller: Caller, namespace: string | undefined): Reader {
  return { caller, seesPasswords: hasRoleIn(caller, "editor", namespace) };
}

function redactedValue(outer: Reader, value: unknown): unknown {
  if (typeof value === "string") return redactedText(outer, value);
  if (Array.isArray(value)) return value.map((item: unknown) => redactedValue(outer, item));
  if (!isMap(value)) return value;
  if (value["kind"] === "discarded-change" && typeof value["subject"] === "string") {
    const [owner = ""] = objectNameOf(value["subject"]).split("/", 1);
    return hasNamespace(outer.caller, owner) ? value : { kind: value["kind"] };
  }
  const namespace = namespaceOf(value);
  const reader = namespace === undefined ? outer : readerOf(outer.caller, namespace);
  if (isSpec(value)) return redactedSpec(reader, value);
  return mapValues(value, (item, field) => redactedField(reader, field, item));
}

/**
 * Redacts a spec. A spec is written by users, so it is not searched for the names of other deployments. The
 * exception is `declined.cause`, Muster's explanation of why a config version failed to roll out.
 */
function redactedSpec(reader: Reader, spec: DeploymentSpec): DeploymentSpec {
  const shown = reader.seesPasswords ? spec : withheldSpec(spec);
  const configs = shown.template.configs?.map(({ declined, ...copy }) =>
    declined === undefined
      ? copy
      : { ...copy, declined: { ...declined, cause: redactedText(reader, declined.cause) } },
  );
  return configs === undefined ? shown : { ...shown, template: { ...shown.template, configs } };
}

function redactedField(reader: Reader, field: string, value: unknown): unknown {
  // A job run's output is not redacted: it is part of the logs, which viewers may read.
  if (field === "output" || value === undefined) return value;
  if (userMaps.includes(field)) return reader.seesPasswords ? value : withheldHashes(value);
  if (privateFields.includes(field)) return reader.seesPasswords ? value : withheldValue(field, value);
  return redactedValue(reader, value);
}

/**
 * Hides a value, but keeps the names of environment variables and HTTP headers. Any other list is reduced to
 * one placeholder, so that its length is hidden too.
 */
function withheldValue(field: string, value: unknown): unknown {
  if (isMap(value)) return mapValues(value, () => withheld);
  if (!Array.isArray(value)) return withheld;
  if (field !== "env") return value.slice(0, 1).map(() => withheld);
  return value.map((line) => String(line).replace(/=[^]*/, `=${withheld}`));
}

function redactedText({ caller, seesPasswords }: Reader, text: string): string {
  // Fast path: most strings are IDs and names, and every text that needs redaction contains a space.
  if (!text.includes(" ")) return text;
  const seesNamespace = (namespace: string): boolean => hasNamespace(caller, namespace);
  return redactCauses(redactQuotaUsers(text, seesNamespace), { seesOutput: seesPasswords, seesNamespace });
}

/** Returns the namespace that a view, an event or a watch line belongs to. */
function namespaceOf({ namespace, deployment }: Readonly<Record<string, unknown>>): string | undefined {
  if (typeof namespace === "string") return namespace;
  return typeof deployment === "string" && deployment.includes("/") ? deployment.split("/", 1)[0] : undefined;
}

function isSpec(value: object): value is DeploymentSpec {
  return "template" in value && isMap(value.template) && Array.isArray(value.template["containers"]);
}

function mapValues(
  record: Readonly<Record<string, unknown>>,
  change: (value: unknown, field: string) => unknown,
): Record<string, unknown> {
  return Object.fromEntries(Object.entries(record).map(([field, value]) => [field, change(value, field)]));
}
