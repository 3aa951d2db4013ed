/** The watch endpoints, which stream changes to the fleet's state. */
import { withEventReason } from "../../format/event-cause.ts";
import { ProblemError, valueOf } from "../../model/problems/problem.ts";
import { programName } from "../../model/deployment/programs.ts";
import { hasRole, type Caller } from "../../model/permissions/caller.ts";
import * as v from "valibot";
import { watchKinds, type WatchLine, type WatchRequest } from "../../model/watch/stream.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { NodeApi } from "../../node/node-api.ts";
import type { Checked, FieldsOf } from "../../wire/schemas/template.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { fullNamePattern } from "../../manifest/schemas/after-schema.ts";
import { expected } from "../../manifest/schemas/text-schemas.ts";
import { nameSchema, queryCount } from "../requests/request-schemas.ts";
import { integerInRange } from "../requests/body-values.ts";
import { body, endpoint, json, lines, query } from "../http/endpoint.ts";

/**
 * Maximum number of names per kind in `have`, the request field in which a client lists the version tags of
 * the items that it already has. The limit is needed because the node keeps each name in memory, and queries
 * the directory for each unknown name.
 */
const haveNamesMax = 25_000;
/**
 * Body size limit, large enough for the version tags of `haveNamesMax` deployments and their event histories.
 */
const haveBytesMax = 4 * 1024 * 1024;
/**
 * Maximum number of JSON values in a watch request's body: enough for the deployments and their histories,
 * plus nodes and namespaces. The size limit alone would allow two million values, and validating them would
 * stall the agent for a second.
 */
const haveValuesMax = 60_000;

const allKinds = [...watchKinds, "route"] as const;

const programSchema = v.pipe(
  v.string(expected("a program")),
  v.check(
    (name) => fullNamePattern.test(programName(name)),
    expected("a program such as entrance or shop/proxy"),
  ),
);

const kindsSchema = v.pipe(
  v.array(v.picklist(allKinds, expected(`one of ${allKinds.join(", ")}`)), expected("a list of kinds")),
  v.minLength(1, "expected at least one kind"),
  v.check(
    (kinds) => !kinds.includes("route") || kinds.length === 1,
    "the kind route cannot be combined with others; open a second stream for them",
  ),
);

function versionsBy(name: v.GenericSchema<string, string>) {
  const version = v.pipe(
    v.string(expected("a version")),
    v.maxLength(1_000, "expected a version from an earlier watch response"),
  );
  return v.exactOptional(
    v.pipe(
      v.record(name, version, expected("versions by name")),
      v.check((all) => Object.keys(all).length <= haveNamesMax, `expected ${haveNamesMax} names at most`),
    ),
  );
}

const deploymentName = v.pipe(
  v.string(),
  v.regex(fullNamePattern, expected("a deployment such as shop/web")),
);

const valueName = v.pipe(
  v.string(),
  v.regex(/^[a-z0-9-]{1,63}\/[a-z0-9-]{1,63}\/[^/]{1,255}$/, expected("a value such as shop/web/commit")),
);

const documentName = v.pipe(
  v.string(),
  v.regex(/^[a-z0-9-]{1,63}\/[^/]{1,320}$/, expected("a document such as shop/settings")),
);

const watchBody: Checked<WatchRequest> = closedObject({
  kinds: v.exactOptional(kindsSchema),
  namespace: v.exactOptional(nameSchema),
  program: v.exactOptional(programSchema),
  have: v.exactOptional(
    closedObject({
      deployment: versionsBy(deploymentName),
      node: versionsBy(v.pipe(v.string(), v.maxLength(253))),
      namespace: versionsBy(nameSchema),
      route: versionsBy(deploymentName),
      event: versionsBy(deploymentName),
      value: versionsBy(valueName),
      document: versionsBy(documentName),
    }),
  ),
  tail: v.exactOptional(integerInRange(0, Number.MAX_SAFE_INTEGER)),
} satisfies FieldsOf<WatchRequest>);

const watchQuery = closedObject({
  kinds: v.exactOptional(
    v.pipe(
      v.string(),
      v.description(`A comma-separated list of: ${allKinds.join(", ")}.`),
      v.transform((text) => text.split(",")),
      kindsSchema,
    ),
  ),
  namespace: v.exactOptional(nameSchema),
  program: v.exactOptional(programSchema),
  tail: v.exactOptional(queryCount),
});

/**
 * Route messages are not redacted: each goes only to the program that the route is for, and a proxy needs the
 * password hashes that routes contain.
 */
const watchLines = lines("watchLine", {
  isVerbatim: (line) => "route" in line,
  afterRedaction: withEventReason,
});

export const watchEndpoints = [
  endpoint({
    method: "GET",
    path: "/v1/watch",
    needs: "look",
    summary: "Stream the current state, then every change",
    takes: query(watchQuery),
    response: watchLines,
    handle: watch,
  }),
  endpoint({
    method: "POST",
    path: "/v1/watch",
    needs: "look",
    summary: "Resume a watch, skipping the versions that the client already has",
    // A namespace or a machine may be named `constructor`, which is a reserved key in JSON bodies. Drop that
    // key instead of rejecting the request. The client then just receives that item again.
    takes: body(watchBody, { bytesMax: haveBytesMax, valuesMax: haveValuesMax, dropsReserved: true }),
    response: watchLines,
    handle: watch,
  }),
  ackEndpoint("/v1/watch/ack", "Acknowledge that this route line and all earlier ones are applied"),
  ackEndpoint("/v1/watch/took", "Alias of POST /v1/watch/ack"),
] as const;

/**
 * Returns the endpoint at which a program acknowledges that it has applied route changes. An operator may
 * acknowledge for any program.
 */
function ackEndpoint<const Path extends string>(path: Path, summary: string) {
  return endpoint({
    method: "POST",
    path,
    needs: "look",
    summary,
    takes: body(closedObject({ n: integerInRange(0, Number.MAX_SAFE_INTEGER) })),
    response: json("took"),
    handle: ({ api, caller, given: { n } }) => {
      if (hasRole(caller, "operator")) return { isKnown: api.watch.ack(n, undefined) };
      return { isKnown: caller.program !== undefined && api.watch.ack(n, caller.program.deployment) };
    },
  });
}

function watch(call: {
  readonly api: NodeApi;
  readonly caller: Caller;
  readonly given: WatchRequest;
  readonly signal: AbortSignal;
}): AsyncIterable<WatchLine> {
  const { api, caller, signal } = call;
  const { kinds: named, program, ...given } = call.given;
  if (named?.includes("route") !== true) {
    if (program !== undefined) throw invalid("program can be used only with the kind route");
    const kinds = named?.filter((kind) => kind !== "route");
    return flattenBatches(valueOf(api.watch.open({ ...given, ...omitUndefined({ kinds }), signal })));
  }
  if (given.namespace !== undefined || given.tail !== undefined)
    throw invalid("namespace and tail cannot be used with the kind route");
  const have = given.have?.route ?? {};
  return flattenBatches(valueOf(api.watch.routes({ program: programOf(caller, program), have, signal })));
}

/**
 * Returns the program whose routes the caller wants to watch. Only the program itself or an operator may
 * watch them, because a watcher can delay a replica's stop: the stop waits until all watchers have
 * acknowledged the replica's removal.
 */
function programOf(caller: Caller, named: string | undefined): string {
  const own = caller.program?.deployment;
  const program = named === undefined ? own : programName(named);
  if (program !== undefined && (program === own || hasRole(caller, "operator"))) return program;
  if (hasRole(caller, "operator"))
    throw invalid(
      "the kind route requires the parameter program, such as program=entrance, unless the caller is a replica",
    );
  throw new ProblemError({
    code: "forbidden",
    message: `${caller.name} may not watch ${program === undefined ? "routes" : `the routes of the program ${program}`}: only the program that serves the routes or an operator may`,
  });
}

function invalid(message: string): ProblemError {
  return new ProblemError({ code: "invalid-request", message });
}

async function* flattenBatches(batches: AsyncIterable<readonly WatchLine[]>): AsyncGenerator<WatchLine> {
  for await (const batch of batches) yield* batch;
}
