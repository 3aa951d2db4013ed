/**
 * Redaction of every JSON response, stream item and error sent to a caller who is not an operator. Redaction
 * depends on the shape of the data and not on the HTTP route, so new routes and fields are covered
 * automatically.
 */
import { redactCauses } from "../../model/causes/redact.ts";
import { objectNameOf } from "../../model/cohort/conflict.ts";
import {
  hasNamespace,
  hasRoleIn,
  hasRole,
  systemNamespace,
  type Caller,
} from "../../model/permissions/caller.ts";
import { mapValues, withheld, withheldHashes, withheldSpec } from "../../model/permissions/redaction.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { isMap } from "../../model/is-map.ts";
import { redactQuotaUsers } from "../../format/quota.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { hashMapper, mapSpec } from "./masks.ts";

/** Fields that may hold a password or the names of a volume's files, wherever they occur. */
const privateFields = ["command", "entrypoint", "args", "env", "headers", "content", "differingFiles"];
/** Fields that are maps with user-defined keys. Only the password hashes in these maps are redacted. */
const userMaps = ["labels", "programs"];
/** Fields with hashes of private fields. A viewer, who could test guesses against them, gets keyed hashes. */
const hashFields = ["templateHash", "heldHash", "servedHash", "specTag", "etag"];
/** A history's hashes. Each covers all earlier causes, and would verify nothing if it were keyed. */
const chainFields = ["hash", "previousHash", "head"];
/** The digests of a Kubernetes pod's annotations and variables, in the JSON of a spec or of its labels. */
const podDigestPattern = /(?<="kubernetes\.metadata":"|"env-)[\da-f]{12}(?=")/g;

type Keys = Pick<NodeApi, "keyedHash"> & Partial<Pick<NodeApi, "seal">>;

interface Reader {
  readonly caller: Caller;
  readonly keys: Keys;
  readonly keyed: ReturnType<typeof hashMapper>;
  /** Whether the caller is an editor of the namespace that the data belongs to. */
  readonly seesPasswords: boolean;
}

/**
 * Returns `value` without the parts that the caller may not read. `namespace` is the namespace in the
 * request's URL path. Without `keys`, hashes become empty.
 */
export function redacted<T>(
  caller: Caller,
  value: T,
  namespace?: string,
  keys: Keys = { keyedHash: () => "" },
): T {
  if (hasRole(caller, "operator")) return value;
  // The shape stays the same: only strings are replaced, and optional fields removed.
  return redactedValue(readerOf({ caller, keys }, namespace), value) as T;
}

function readerOf({ caller, keys }: Pick<Reader, "caller" | "keys">, namespace?: string): Reader {
  const keyed = hashMapper("mask", keys, namespace);
  return { caller, keys, keyed, seesPasswords: hasRoleIn(caller, "editor", namespace) };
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
  const reader = namespace === undefined ? outer : readerOf(outer, namespace);
  if (isSpec(value)) return redactedSpec(reader, value);
  const shown = mapValues(value, (item, field) => redactedField(reader, field, item));
  // Viewers may read a container's output.
  return "stream" in value && value["isNote"] !== true ? { ...shown, text: value["text"] } : shown;
}

/**
 * Redacts a spec. A spec is written by users, so it is not searched for the names of other deployments. The
 * exception is `declined.cause`, Muster's explanation of why a config version failed to roll out.
 */
function redactedSpec(reader: Reader, spec: DeploymentSpec): DeploymentSpec {
  const { seal } = reader.keys;
  const mayDeploy = hasRoleIn(reader.caller, "deployer", spec.namespace);
  const hidden = () => (seal && mayDeploy ? mapSpec("mask", seal, spec) : withheldSpec(spec));
  const shown = reader.seesPasswords ? spec : reader.keyed(hidden(), podDigestPattern);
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
  if (userMaps.includes(field))
    return reader.seesPasswords ? value : reader.keyed(withheldHashes(value), podDigestPattern);
  if (privateFields.includes(field)) return reader.seesPasswords ? value : withheldValue(field, value);
  if (hashFields.includes(field)) return reader.seesPasswords ? value : reader.keyed(value);
  // The NATS add-on exports events for `events --verify --file`.
  if (chainFields.includes(field))
    return reader.seesPasswords || reader.caller.program?.deployment.startsWith(`${systemNamespace}/`)
      ? value
      : undefined;
  return redactedValue(reader, value);
}

/**
 * Hides a value, but keeps the names of environment variables and HTTP headers. Any other list is reduced to
 * one placeholder, so that its length is hidden too.
 */
function withheldValue(field: string, value: unknown): unknown {
  if (isMap(value)) return mapValues<unknown>(value, () => withheld);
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
