/** Turns an API request into an entry of the audit log. */
import type { AuditEntry } from "../../api/audit.ts";
import { ingressName, statusPort } from "../../model/ingress/status.ts";
import { isMap } from "../../model/is-map.ts";
import { accountPattern } from "../../model/permissions/access.ts";
import { rootCaller, sudoHeader, type Caller } from "../../model/permissions/caller.ts";
import { withoutTokens } from "../../model/permissions/token.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { sanitize } from "../../model/sanitize.ts";
import type { Endpoint, Findings } from "../http/endpoint.ts";
import { idempotent } from "../requests/idempotency-key.ts";

const deployment = "/v1/deployments/:namespace/:name";

/** The audited routes. "start" marks an operation that continues after the response, and may still fail. */
export const auditedActions: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  [deployment]: { PUT: "apply", DELETE: "delete" },
  [`${deployment}/scale`]: { PUT: "scale" },
  [`${deployment}/restart`]: { POST: "restart" },
  [`${deployment}/rollout`]: { POST: "rollout" },
  [`${deployment}/recovery`]: { POST: "recover" },
  [`${deployment}/runs`]: { POST: "start run" },
  [`${deployment}/runs/end`]: { POST: "stop run" },
  [`${deployment}/data`]: { DELETE: "abandon data" },
  [`${deployment}/copies/keep`]: { POST: "keep copy" },
  [`${deployment}/copies/verify`]: { POST: "start verification" },
  [`${deployment}/exec`]: { GET: "exec" },
  [`${deployment}/attach`]: { GET: "attach" },
  [`${deployment}/forward`]: { GET: "port-forward" },
  [`${deployment}/files`]: { GET: "cp from", PUT: "cp to" },
  "/v1/secrets/:namespace": { PUT: "set secret", DELETE: "delete secret" },
  "/v1/secrets/:namespace/undo": { POST: "undo secret" },
  "/v1/configs/:namespace": { PUT: "set config", DELETE: "delete config" },
  "/v1/configs/:namespace/undo": { POST: "undo config" },
  "/v1/documents/:namespace/:name": { PUT: "set document", DELETE: "delete document" },
  "/v1/stores/:namespace/:name/values/:key": { PUT: "set value", DELETE: "delete value" },
  "/v1/stores/:namespace/:name": { DELETE: "delete store" },
  "/v1/stores/:namespace/:name/recovery": { POST: "recover store" },
  "/v1/volumes": { DELETE: "delete volume" },
  "/v1/volumes/replicated": { DELETE: "delete volume" },
  "/v1/volumes/old": { DELETE: "delete old copy" },
  "/v1/volumes/moves": { POST: "start move", DELETE: "cancel move" },
  "/v1/volumes/snapshots": { POST: "start snapshot", DELETE: "delete snapshot" },
  "/v1/volumes/snapshots/restores": { POST: "start restore" },
  "/v1/volumes/snapshots/imports": { POST: "start import" },
  "/v1/volumes/snapshots/archive": { GET: "export volume" },
  "/v1/volumes/snapshots/operations": { DELETE: "cancel operation" },
  "/v1/images/pull": { POST: "start image pull" },
  "/v1/images/load": { POST: "start image load" },
  "/v1/images/upload": { POST: "start image load" },
  "/v1/images/push": { POST: "start image push" },
  "/v1/images/save": { POST: "save image" },
  "/v1/images/prune": { POST: "prune images" },
  "/v1/images": { DELETE: "delete image" },
  "/v1/namespaces": { PUT: "set namespace" },
  "/v1/access": { POST: "grant", DELETE: "revoke" },
  "/v1/invites": { POST: "invite", DELETE: "revoke invite" },
  "/v1/nodes": { PUT: "set machine", DELETE: "forget machine" },
  "/v1/nodes/labels": { POST: "label machine" },
  "/v1/nodes/off": { POST: "confirm lost are off" },
  "/v1/nodes/conflicts": { DELETE: "dismiss conflict" },
  "/v1/down": { POST: "start down" },
};

/** The request fields that an entry shows. Other fields can contain passwords. */
const detailFields = [
  ...["id", "to", "replicas", "replica", "container", "port", "path", "run", "role", "namespaces", "token"],
  ...["availability", "labels", "taints", "isOpen", "quota", "keep", "halt", "forget", "force", "snapshot"],
];
/** The bookkeeping of `apply`, of operations on namespaces and of leader elections. */
const internalDocument = /^(muster-(releases:|outdated-runs$|unfinished-|volume-list$)|muster:|Lease\.)/;

export interface AuditedCall extends Findings {
  readonly endpoint: Pick<Endpoint, "method" | "path" | "headers">;
  readonly request: { readonly headers: Headers; readonly params: Fields };
  readonly caller: Caller;
}

type Fields = Readonly<Record<string, unknown>>;
const fieldsOf = (value: unknown): Fields => (isMap(value) ? value : {});

/** Returns undefined for a request that is not audited, or that changed nothing. */
export function auditEntryOf(
  call: AuditedCall,
  problem: Problem | undefined,
  keyedHash: (text: string) => string,
): AuditEntry | undefined {
  const { endpoint, request, caller } = call;
  const [route, verb] = [endpoint.path, auditedActions[endpoint.path]?.[endpoint.method]];
  const result = fieldsOf(problem?.stored ?? call.result);
  // A client repeats a write whose precondition has failed.
  if (verb === undefined || result["changed"] === false || problem?.code === "changed") return;
  const given = { ...fieldsOf(fieldsOf(call.given)["query"] ?? call.given), ...request.params };
  if (problem?.code !== "forbidden" && isRoutine(route, caller, given)) return;
  const action = actionOf(verb, given);
  const { namespace, name, volume, key } = fieldsOf(given["into"] ?? given["of"] ?? given);
  const owner = route === "/v1/namespaces" ? name : (namespace ?? result["namespace"]);
  const other = given["reference"] ?? given["references"] ?? result["name"] ?? given["node"] ?? "";
  const target = clean([namespace, name, volume, key].filter(Boolean).join("/") || String(other));
  const shown = "template" in given || action === "stop" ? [] : detailFields;
  const details = shown.flatMap((field) => formatField(field, given[field])).join(", ");
  const isUnknown = problem?.isOutcomeUnknown === true || problem?.code === "internal";
  const outcome = problem === undefined || problem.stored ? "ok" : isUnknown ? "unknown" : problem.code;
  const sudoUser = (caller.name === rootCaller.name && request.headers.get(sudoHeader)) || "";
  // A retry has the first attempt's result, so a caller cannot hide another change by reusing a key.
  const attempt =
    (endpoint.headers?.includes(idempotent) && request.headers.get("idempotency-key")) || Bun.randomUUIDv7();
  const receipt = [attempt, result["epoch"], result["index"], result["version"], result["etag"]];
  // Failures can repeat without limit, a forwarded port has a request for each connection, and `down` reports twice.
  const isRepeatable = outcome !== "ok" || ["port-forward", "start down"].includes(action);
  const occasion = isRepeatable ? [outcome, call.change] : receipt;
  return {
    id: keyedHash(JSON.stringify([caller.name, sudoUser, action, target, details, occasion])).slice(0, 32),
    user: caller.name,
    ...(accountPattern.test(sudoUser) && { sudoUser }),
    ...(typeof owner === "string" && { namespace: clean(owner) }),
    ...{ action, target, details: clean([details, call.change].filter(Boolean).join(", ")), outcome },
  };
}

function actionOf(verb: string, given: Fields): string {
  if (verb === "scale" && given["replicas"] === 0) return "stop";
  if (verb === "rollout" && "kind" in given) return `rollout ${given["kind"]}`;
  // Kubernetes objects are stored as documents named KIND.NAME.
  if (String(given["name"]).startsWith("Secret.")) return verb.replace("document", "secret");
  return "oneOff" in fieldsOf(given["template"]) ? "run once" : verb;
}

function isRoutine(route: string, { program }: Caller, given: Fields): boolean {
  const [namespace, name] = [String(given["namespace"]), String(given["name"])];
  if (route.endsWith("/forward"))
    return `${namespace}/${name}` === ingressName && given["port"] === statusPort;
  if (route.includes("/values/")) return program !== undefined;
  if (route.includes("/documents/")) return internalDocument.test(name) && given["alias"] === undefined;
  if (program?.api === "fleet" && /\/snapshots(\/archive)?$/.test(route)) return true;
  return (given["dryRun"] ?? fieldsOf(given["archive"])["dryRun"]) === true;
}

function formatField(field: string, value: unknown): readonly string[] {
  if (field === "isOpen" && value !== undefined) return [value === true ? "open" : "closed"];
  if (typeof value === "boolean" || value === undefined) return value === true ? [field] : [];
  // A snapshot's key may name another team's namespace.
  const shown = field === "snapshot" ? fieldsOf(value)["id"] : value;
  const text = JSON.stringify(shown).replaceAll(/["{}[\]]/g, "");
  return text === "" ? [] : [`${field} ${text}`];
}

function clean(text: string): string {
  return sanitize(withoutTokens(text).slice(0, 400));
}
