/** Converts errors to Status objects, and diagnostics to Warning headers. */
import { AgentUnreachable, Interrupted } from "../../client/failures.ts";
import { formatKey, formatPath, type Diagnostic, type ObjectKey } from "../../kubernetes/object.ts";
import { PatchError } from "../../kubernetes/patch/patch-error.ts";
import type { Resource } from "../../kubernetes/resources.ts";
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError, type ProblemCode } from "../../model/problems/problem.ts";
import { sanitize } from "../../model/sanitize.ts";
import { groupOf } from "./discovery.ts";
import { StatusError, type StatusReason } from "./status-error.ts";

/** The limits keep a response's headers within the ingress's buffer. */
export const warningLimits = { count: 40, length: 600, bytes: 8_000 };
const causesMax = 20;

/** Clients retry a Conflict and take NotFound for a missing object, so other refusals are a BadRequest. */
const reasons: Readonly<Record<ProblemCode, StatusReason>> = {
  "invalid-spec": "BadRequest",
  "invalid-request": "BadRequest",
  unauthorized: "Unauthorized",
  forbidden: "Forbidden",
  "not-found": "NotFound",
  "already-exists": "AlreadyExists",
  changed: "Conflict",
  unplaceable: "BadRequest",
  "over-quota": "Forbidden",
  "no-quorum": "ServiceUnavailable",
  "no-steward": "ServiceUnavailable",
  unreachable: "ServiceUnavailable",
  "image-failed": "BadRequest",
  conflict: "BadRequest",
  "too-many-requests": "TooManyRequests",
  stopping: "ServiceUnavailable",
  unsupported: "BadRequest",
  internal: "InternalError",
};

export function statusOf(error: unknown): StatusError["status"] {
  if (error instanceof StatusError) return { ...error.status, message: sanitize(error.message) };
  if (error instanceof PatchError) return statusOf(new StatusError("Invalid", error.message));
  if (error instanceof ProblemError || error instanceof AgentUnreachable) {
    const { code, message, places = [], next, isOutcomeUnknown } = error.problem;
    // Clients take a status of 4xx to mean that nothing was changed.
    const reason = isOutcomeUnknown === true ? "ServiceUnavailable" : reasons[code];
    const details = places.map(({ path, message }) => (path === undefined ? message : `${path}: ${message}`));
    return statusOf(new StatusError(reason, [message, ...details, next].filter(Boolean).join("; ")));
  }
  const reason = error instanceof Interrupted ? "ServiceUnavailable" : "InternalError";
  return statusOf(new StatusError(reason, errorMessage(error)));
}

export function errorResponse(error: unknown, { method, url }: Request): Response {
  const status = statusOf(error);
  // With Retry-After, client-go repeats a request up to ten times. A failed write may have taken effect.
  const isTransient =
    (status.code === 429 && !URL.parse(url)?.pathname.endsWith("/eviction")) ||
    (status.code === 503 && method === "GET" && error instanceof ProblemError);
  const headers = new Headers(isTransient ? { "retry-after": "1" } : {});
  // kubectl discards the body of a failed discovery request, but prints its warnings.
  if (["/api", "/version", "/openapi/v3"].includes(URL.parse(url)?.pathname ?? ""))
    headers.set("warning", warningHeader(status.message ?? ""));
  return Response.json(status, { status: status.code, headers });
}

/** Returns an error in the words that scripts expect, such as `deployments.apps "web" not found`. */
export function objectError(
  reason: StatusReason,
  resource: Resource,
  name: string,
  text: string,
): StatusError {
  const group = groupOf(resource.apiVersion);
  const plural = group === "" ? resource.plural : `${resource.plural}.${group}`;
  return new StatusError(reason, `${plural} "${name}" ${text}`, { name, group, kind: resource.plural });
}

export function notFound(resource: Resource, name: string): StatusError {
  return objectError("NotFound", resource, name, "not found");
}

/** Returns the error for an invalid object. kubectl prints the causes, and Helm prints the message. */
export function invalid(key: ObjectKey, diagnostics: readonly Diagnostic[]): StatusError {
  const errors = diagnostics.filter(({ severity }) => severity === "error").slice(0, causesMax);
  const causes = errors.map((error) => {
    const isOwnField = formatKey(error.object) === formatKey(key) && error.path.length > 0;
    const field = isOwnField ? formatPath(error.path) : placeOf(error);
    return { reason: "FieldValueInvalid", field: sanitize(field), message: sanitize(error.message) };
  });
  const list = causes.map(({ field, message }) => `${field}: ${message}`).join("; ");
  const { kind, name } = key;
  return new StatusError("Invalid", `${kind} "${name}" is invalid: ${list}`, {
    kind,
    name: sanitize(name),
    causes,
  });
}

function placeOf({ object, path }: Diagnostic): string {
  return path.length === 0 ? formatKey(object) : `${formatKey(object)}: ${formatPath(path)}`;
}

/** Adds a Warning header for each diagnostic. If they do not all fit, warnings take precedence over notes. */
export function withWarnings(response: Response, diagnostics: readonly Diagnostic[]): Response {
  const sorted = diagnostics.toSorted(
    (a, b) => Number(a.severity === "note") - Number(b.severity === "note"),
  );
  const headers = [...new Set(sorted.map((one) => warningHeader(`${placeOf(one)}: ${one.message}`)))];
  let bytes = 0;
  const sent = headers
    .slice(0, warningLimits.count)
    .filter(({ length }) => (bytes += length) <= warningLimits.bytes);
  if (sent.length < headers.length)
    sent.push(warningHeader(`${headers.length - sent.length} more; muster plan -f FILE shows all`));
  for (const header of sent) response.headers.append("warning", header);
  return response;
}

function warningHeader(text: string): string {
  const short = text.length > warningLimits.length ? `${text.slice(0, warningLimits.length)}...` : text;
  const ascii = short.replace(/[^ -~]/g, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);
  return `299 - "${ascii.replace(/["\\]/g, "\\$&")}"`;
}
