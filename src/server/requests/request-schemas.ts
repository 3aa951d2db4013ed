/** Schemas for request bodies and query strings, and the validation that runs before any handler. */
import * as v from "valibot";
import { manualCommand } from "../../model/problems/advice-text.ts";
import { blobsPerQueryMax } from "../../model/images/partial-archive.ts";
import { availabilities } from "../../model/fleet/member.ts";
import { tagsPerRequestMax } from "../../model/images/pin.ts";
import { allNamespaces } from "../../model/images/pull-access.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { pullPolicies, replicasMax } from "../../model/deployment/spec.ts";
import { inviteTtlMsMax, inviteTtlMsMin } from "../../node/identity/invite.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { checkDocument } from "../../manifest/validation/errors.ts";
import { quotaFieldsOf } from "../../wire/schemas/quota.ts";
import { namePattern, specBytesMax } from "../../manifest/values/fields.ts";
import { formatPath, reservedKeys, type PathKey } from "../../manifest/field-path.ts";
import { choice as choiceOf, expected } from "../../manifest/schemas/text-schemas.ts";
import { isFreeLabel, labelValuePattern, taintPattern } from "../../manifest/values/labels-and-taints.ts";
import { flag, text, texts, integerInRange } from "./body-values.ts";
import { protocols } from "../../model/network/protocol.ts";
import { promiseIdSchema } from "../../wire/schemas/scalars.ts";
import { isPattern, patternSyntax } from "../../model/permissions/namespace-pattern.ts";

/** Maximum body size, in bytes. */
export const bodyBytesMax = 2 * specBytesMax;

export const nameSchema = v.pipe(v.string(expected("a name")), v.regex(namePattern, expected("a DNS label")));

/** A namespace, or a pattern of namespaces. */
export const selectorSchema = v.pipe(
  v.string(expected("a name")),
  v.regex(
    new RegExp(`${namePattern.source}|${patternSyntax.source}`),
    expected("a DNS label, or a prefix followed by *"),
  ),
);

export const scaleSchema = closedObject({ replicas: integerInRange(0, replicasMax) });
export const recoverySchema = closedObject({ mayRunTwice: v.optional(flag, false) });
export const rollbackSchema = closedObject({ to: integerInRange(1, Number.MAX_SAFE_INTEGER) });

/** A union, because only `undo` takes a target version (`to`). */
export const rolloutSchema = v.union(
  [
    closedObject({
      kind: v.literal("undo"),
      to: v.exactOptional(integerInRange(1, Number.MAX_SAFE_INTEGER)),
    }),
    closedObject({ kind: v.literal("pause") }),
    closedObject({ kind: v.literal("resume") }),
    closedObject({
      kind: v.literal("replace-replica"),
      promise: promiseIdSchema,
      respectsBudget: v.exactOptional(flag),
    }),
  ],
  expected(
    '{"kind": "undo"} with an optional version in `to`, {"kind": "pause"}, {"kind": "resume"}, or {"kind": "replace-replica"} with a `promise`',
  ),
);
export const inviteSchema = closedObject({
  ttlMs: integerInRange(inviteTtlMsMin, inviteTtlMsMax),
  once: v.exactOptional(flag),
  id: v.exactOptional(v.pipe(text, v.regex(/^[0-9a-f]{32}$/, expected("32 hex digits")))),
});
/** An invite ID, or a prefix of an invite ID. */
export const inviteQuery = closedObject({
  invite: v.pipe(text, v.regex(/^[0-9a-f]{4,32}$/, expected("4 to 32 hex digits"))),
});
export const nodeText = v.pipe(text, v.minLength(1), v.maxLength(253));

export const downSchema = closedObject({
  keep: v.optional(flag, false),
  /**
   * The client omits this field unless it is true, because an older agent rejects fields that it does not
   * know.
   */
  force: v.exactOptional(flag),
  halt: v.exactOptional(flag),
  node: v.exactOptional(nodeText),
  forget: v.exactOptional(flag),
});

const terminal = v.exactOptional(
  closedObject({ columns: integerInRange(1, 65_535), rows: integerInRange(1, 65_535) }),
);

/** The first message of an exec session. */
export const execSchema = closedObject({
  args: v.pipe(texts, v.minLength(1, "expected a command")),
  env: v.optional(texts, []),
  terminal,
  user: v.exactOptional(text),
  workingDirectory: v.exactOptional(text),
});

/** The first message of a port-forward session. */
export const forwardSchema = closedObject({});

/** The first message of an attach session. */
export const attachSchema = closedObject({ terminal });

export const queryCount = v.pipe(
  v.string(),
  v.regex(/^\d{1,15}$/, expected("a whole number")),
  v.transform(Number),
);
export const queryFlag = v.pipe(
  v.picklist(["true", "false"], expected("true or false")),
  v.transform((value) => value === "true"),
);

export const noQuery = closedObject({});
export const listQuery = closedObject({
  namespace: v.exactOptional(nameSchema),
  complete: v.exactOptional(queryFlag),
});
/** A node name or a prefix of a node id. */
export const nodeQuery = closedObject({ node: nodeText });
export const forgetQuery = closedObject({ node: nodeText, force: v.optional(queryFlag, "false") });
export const conflictQuery = closedObject({ name: v.string("expected NAMESPACE/NAME") });
const optionalReplica = v.exactOptional(integerInRange(0, 2 * replicasMax));
export const verifyCopiesBody = closedObject({ replica: optionalReplica });
export const keepCopyBody = closedObject({
  node: nodeText,
  replica: optionalReplica,
  mayLoseWrites: v.exactOptional(v.boolean("expected true or false")),
  dryRun: v.exactOptional(v.boolean("expected true or false")),
});
export const availabilityBody = closedObject({
  node: nodeText,
  availability: v.picklist(availabilities, expected(availabilities.join(", "))),
  keepCopies: v.exactOptional(v.boolean("expected true or false")),
});
const taintText = v.pipe(v.string(), v.regex(taintPattern, expected("a word such as gpu")));
/** Labels and taints that the body does not mention are left unchanged. */
export const labelsAndTaintsBody = closedObject({
  node: nodeText,
  labels: v.optional(
    v.record(
      v.pipe(v.string(), v.check(isFreeLabel, expected("a label that users may set"))),
      v.nullable(v.pipe(v.string(), v.regex(labelValuePattern, expected("a value such as ssd, or null")))),
    ),
    {},
  ),
  taints: v.optional(v.record(taintText, flag), {}),
});
export const amount = integerInRange(0, Number.MAX_SAFE_INTEGER);
const quotaSchema = closedObject(quotaFieldsOf(amount));
export const namespaceSchema = v.pipe(
  closedObject({ name: selectorSchema, isOpen: v.exactOptional(flag), quota: v.exactOptional(quotaSchema) }),
  v.check(
    ({ isOpen, quota }) => (isOpen === undefined) !== (quota === undefined),
    "expected either isOpen or quota",
  ),
  v.check(({ name, isOpen }) => isOpen === undefined || !isPattern(name), "a pattern can only have a quota"),
);
/** The DNS name to resolve, and the namespace from which it is resolved. */
export const nameQuery = closedObject({
  name: v.pipe(text, v.minLength(1), v.maxLength(253)),
  namespace: v.optional(nameSchema, "default"),
});
const portNumber = v.pipe(
  queryCount,
  v.minValue(1, expected("a port")),
  v.maxValue(65_535, expected("a port")),
);
const traceEndpointSchema = v.pipe(
  text,
  v.minLength(1, expected("a replica, a deployment or a node")),
  v.maxLength(253),
);
/**
 * `from` and `to` are `web/1`, `shop/web/1`, `web` or a node name. `namespace` applies to names that do not
 * include a namespace.
 */
export const traceQuery = closedObject({
  from: traceEndpointSchema,
  to: traceEndpointSchema,
  namespace: v.optional(nameSchema, "default"),
  port: v.exactOptional(portNumber),
  protocol: v.optional(v.picklist(protocols, expected("tcp or udp")), "tcp"),
});
export const eventsQuery = closedObject({
  follow: v.optional(queryFlag, "false"),
  since: v.exactOptional(queryCount),
  tail: v.exactOptional(queryCount),
});

const choice = { replica: v.exactOptional(queryCount), container: v.exactOptional(nameSchema) };
export const choiceQuery = closedObject(choice);
export const forwardQuery = closedObject({
  replica: choice.replica,
  port: portNumber,
});
/** Without `replica`, all replicas are restarted one after another. */
export const restartQuery = v.pipe(
  choiceQuery,
  v.check(
    ({ replica, container }) => container === undefined || replica !== undefined,
    "a container can be named only together with a replica",
  ),
);
export const endRunQuery = closedObject({
  run: v.exactOptional(queryCount),
  expire: v.exactOptional(queryFlag),
});
export const filesQuery = closedObject({
  ...choice,
  path: v.pipe(text, v.startsWith("/", expected("an absolute path")), v.maxLength(4_096)),
});
const logRange = {
  follow: v.optional(queryFlag, "false"),
  tail: v.exactOptional(queryCount),
  since: v.exactOptional(queryCount),
};
export const namespaceLogsQuery = closedObject(logRange);
export const logsQuery = closedObject({
  ...logRange,
  ...choice,
  history: v.exactOptional(queryFlag),
  previous: v.exactOptional(queryFlag),
  run: v.exactOptional(queryCount),
  version: v.exactOptional(queryCount),
});

export const referenceQuery = closedObject({ reference: text });
export const pullSchema = closedObject({
  reference: text,
  pull: v.optional(choiceOf(pullPolicies), "missing"),
});
const absolutePath = v.pipe(text, v.startsWith("/", "expected an absolute path on the node's machine"));
export const summaryQuery = closedObject({ reference: text, namespace: v.exactOptional(nameSchema) });
const loadNamespace = v.exactOptional(v.union([v.literal(allNamespaces), nameSchema]));
export const loadSchema = closedObject({
  namespace: loadNamespace,
  path: absolutePath,
  name: v.exactOptional(text),
  local: v.exactOptional(flag),
  build: v.exactOptional(flag),
});
export const uploadQuery = closedObject({
  namespace: loadNamespace,
  name: v.exactOptional(text),
  local: v.exactOptional(queryFlag),
  build: v.exactOptional(queryFlag),
  zstd: v.exactOptional(queryFlag),
});
const blobSchema = closedObject({
  digest: v.pipe(text, v.regex(/^sha256:[0-9a-f]{64}$/, "expected a sha256 digest")),
  size: v.pipe(
    v.number(expected("a number")),
    v.integer("expected an integer"),
    v.minValue(1, "expected 1 or more"),
  ),
});
export const blobsSchema = closedObject({
  blobs: v.pipe(
    v.array(blobSchema, expected("a list of blobs")),
    v.maxLength(blobsPerQueryMax, `expected ${blobsPerQueryMax} blobs at most`),
  ),
  image: v.exactOptional(text),
});
export const saveSchema = closedObject({
  references: v.pipe(texts, v.minLength(1, "expected an image")),
});
export const tagsSchema = closedObject({
  loginsOf: v.exactOptional(closedObject({ namespace: nameSchema, name: nameSchema })),
  references: v.pipe(
    v.array(text, expected("a list of strings")),
    v.maxLength(tagsPerRequestMax, `expected ${tagsPerRequestMax} images at most`),
  ),
});
export const pushSchema = closedObject({ reference: text, destination: v.exactOptional(text) });
export const pruneSchema = closedObject({ all: v.optional(flag, false), loaded: v.exactOptional(flag) });
export const replicatedVolumeQuery = closedObject({ namespace: nameSchema, volume: nameSchema });

export const volumeFields = { namespace: nameSchema, name: v.exactOptional(nameSchema), volume: text };

/**
 * If a body has more than this many JSON values, validation stops at the first error. Each value can have a
 * dozen errors, and collecting them all could take seconds and gigabytes of memory.
 */
const fullReportValuesMax = 1_000;

/** Returns the validated value, or throws ProblemError `invalid-request` with the path of every error. */
export function checked<Schema extends v.GenericSchema>(
  schema: Schema,
  value: unknown,
  what: string,
  options: { readonly isFirstEnough?: boolean } = {},
): v.InferOutput<Schema> {
  const place = (path: readonly PathKey[]) => ({ path: formatPath(path) });
  const outcome = checkDocument(schema, { value, place }, options);
  if (outcome.ok) return outcome.value;
  throw new ProblemError({
    code: "invalid-request",
    message: `the ${what} is invalid; nothing was changed`,
    places: outcome.error,
    next: `correct the fields listed above; ${manualCommand("reference/api")} describes every request`,
  });
}

export interface BodyRules {
  readonly bytesMax?: number;
  /**
   * Maximum number of JSON values, for bodies that may be large. Validation time grows with the number of
   * values, not of bytes.
   */
  readonly valuesMax?: number;
  /** Drop reserved keys such as `constructor` instead of rejecting the body. */
  readonly dropsReserved?: boolean;
}

/**
 * Returns whether the JSON text has more than `valuesMax` values. Counts commas and opening brackets instead
 * of parsing, because each nested value follows one of them. An empty list or map therefore counts twice.
 */
function hasMoreValues(json: string, valuesMax: number): boolean {
  let values = 0;
  let isInString = false;
  for (let at = 0; at < json.length && values <= valuesMax; at++) {
    const char = json[at];
    if (char === '"') isInString = !isInString;
    else if (isInString && char === "\\") at++;
    else if (!isInString && (char === "," || char === "[" || char === "{")) values++;
  }
  return values > valuesMax;
}

/**
 * Maximum nesting depth of a JSON body, far deeper than any valid request. A limit is needed because
 * `JSON.parse` with a reviver is recursive and could overflow the stack.
 */
const depthMax = 128;

function isTooDeep(json: string): boolean {
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < json.length && depth <= depthMax; at++) {
    const char = json[at];
    if (char === '"') isInString = !isInString;
    else if (isInString) at += Number(char === "\\");
    else if (char === "[" || char === "{") depth++;
    else if (char === "]" || char === "}") depth--;
  }
  return depth > depthMax;
}

export function checkedJson<Schema extends v.GenericSchema>(
  schema: Schema,
  json: string,
  { dropsReserved = false, valuesMax }: BodyRules = {},
): v.InferOutput<Schema> {
  if (valuesMax !== undefined && hasMoreValues(json, valuesMax))
    throw new ProblemError({
      code: "invalid-request",
      message: `the body has more than ${valuesMax} values`,
      next: `send a smaller body; ${manualCommand("reference/limits")} lists the limits of requests`,
    });
  if (isTooDeep(json))
    throw new ProblemError({
      code: "invalid-request",
      message: `the body is nested more than ${depthMax} levels deep`,
    });
  let reserved: string | undefined;
  let value: unknown;
  let values = 0;
  try {
    value = JSON.parse(json, (key, item: unknown) => {
      values += 1;
      if (!reservedKeys.has(key)) return item;
      if (!dropsReserved) reserved = key;
      return undefined;
    });
  } catch (error) {
    throw new ProblemError(
      {
        code: "invalid-request",
        // Remove quoted input from the message, because it may contain a password.
        message: `the body is not JSON: ${error instanceof Error ? error.message.replaceAll(/"[^]*"/g, "...") : ""}`,
      },
      { cause: error },
    );
  }
  if (reserved !== undefined)
    throw new ProblemError({
      code: "invalid-request",
      message: `${reserved} is a reserved word and cannot be used as a name`,
    });
  return checked(schema, value, "body", { isFirstEnough: values > fullReportValuesMax });
}
