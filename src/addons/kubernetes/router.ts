/** Routes an authenticated request by its path and method. */
import { translate } from "../../kubernetes/translate/translate.ts";
import { hasRoleIn } from "../../model/permissions/caller.ts";
import { reviewerOf, denialOf, entersContainer, serveReview } from "./authorization.ts";
import { reviews, servedResources, serveDiscovery, subresourcesOf } from "./discovery.ts";
import { flagIn } from "./query.ts";
import type { Target } from "./reader.ts";
import { withWarnings } from "./responses.ts";
import type { Session } from "./sessions.ts";
import { StatusError } from "./status-error.ts";
import type { SocketUpgrade } from "./streams/message-socket.ts";
import { servePodStream } from "./streams/pod-streams.ts";
import { refusalOf } from "./writing/computed-objects.ts";
import { deleteCollection, deleteObject, evictPod } from "./writing/delete.ts";
import { readEdit } from "./writing/edits.ts";
import { closingRefusedRoute } from "./writing/refused-routes.ts";
import { serveScale } from "./writing/scale.ts";
import { create, update } from "./writing/write.ts";
import { keyIn, writeRequestOf } from "./writing/write-request.ts";

const pathPattern =
  /^\/(?:api\/(v1)|apis\/([^/]+\/[^/]+))(?:\/namespaces\/([^/]+)(?!\/status$))?\/([^/]+)(?:\/([^/]+))?(?:\/([^/]+))?$/;

/** Returns whether the response is a watch or a log, which outlasts its handler. */
export function isStreamed({ url }: Request): boolean {
  const { pathname, searchParams } = new URL(url);
  return flagIn(searchParams, "watch") || pathname.endsWith("/log");
}

/** Returns whether the request is a watch, a poll of Helm's, or the list with which kubectl begins to wait. */
function isWaiting({ url, headers }: Request): boolean {
  // Helm 3 and --wait=legacy poll with a typed client. Helm's reads before a write accept only JSON.
  if (headers.get("user-agent")?.startsWith("Helm/") && headers.get("accept") !== "application/json")
    return true;
  const query = new URL(url).searchParams;
  return flagIn(query, "watch") || query.get("fieldSelector")?.startsWith("metadata.name=") === true;
}

/** A stream ends when `signal` aborts. */
export async function route(
  session: Session,
  request: Request,
  signal: AbortSignal,
): Promise<Response | SocketUpgrade> {
  const { method, url, headers } = request;
  const path = new URL(url).pathname.replace(/\/$/, "");
  const discovery = method === "GET" ? serveDiscovery(path) : undefined;
  if (discovery !== undefined) return discovery;

  if (headers.has("impersonate-user"))
    throw new StatusError("Forbidden", "Muster does not support --as; use that user's token");
  const { subresource, ...target } = parsePath(path);
  const { resource, name } = target;
  if (reviews.includes(resource)) return serveReview(resource, request, reviewerOf(session.caller));
  if (method !== "GET" || entersContainer(subresource)) {
    const denial = denialOf(session.caller, false, target);
    if (denial !== undefined) throw new StatusError("Forbidden", denial);
  }
  // The successor of a deleted pod reads its variables once, so it must get the writes before the deletion.
  if (resource.kind === "Pod" && (method === "DELETE" || subresource === "eviction") && target.namespace)
    await session.store.flush(target.namespace, { force: headers.has("x-forwarded-proto") });
  if (subresource === "eviction") return evictPod(writeRequestOf(session, target, request));
  if (subresource === "scale") return serveScale(writeRequestOf(session, target, request));
  const abortable = new Request(url, { headers, signal });
  if (subresource === "status" && method !== "GET")
    throw new StatusError("MethodNotAllowed", "Muster computes each status; change the object's spec");
  if (subresource !== undefined && subresource !== "status")
    return servePodStream(session, target, subresource, abortable);
  if (method === "GET") return read(session, target, abortable);

  if (resource.storage === "computed" && !(resource.kind === "Node" && method === "PATCH"))
    throw refusalOf(keyIn(target));
  const write = writeRequestOf(session, target, request);
  if (method === "DELETE") return name === undefined ? deleteCollection(write) : deleteObject(write);
  if (method === "POST" && name === undefined) return closingRefusedRoute(write, create);
  if ((method === "PUT" || method === "PATCH") && name !== undefined)
    return closingRefusedRoute(write, async (one) => update(one, await readEdit(request)));
  throw new StatusError("MethodNotAllowed", `${path} does not support ${method}`);
}

export function parsePath(path: string): Target & { readonly subresource: string | undefined } {
  const [core, grouped, namespace, plural, name, subresource] =
    pathPattern.exec(path)?.slice(1).map(decodeSegment) ?? [];
  const resource = servedResources.find(
    (one) => one.apiVersion === (core ?? grouped) && one.plural === plural,
  );
  if (
    resource === undefined ||
    (resource.namespaced && name !== undefined && namespace === undefined) ||
    (subresource !== undefined &&
      subresource !== "status" &&
      !subresourcesOf(resource).some((one) => one.name === subresource))
  )
    throw new StatusError("NotFound", `Muster does not serve ${path}; kubectl api-resources lists the kinds`);
  if (namespace !== undefined && !/^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/.test(namespace) && resource.namespaced)
    throw new StatusError("BadRequest", `the namespace ${JSON.stringify(namespace)} is not a DNS label`);
  // k9s also asks for cluster-scoped kinds below a namespace.
  return { resource, namespace: resource.namespaced ? namespace : undefined, name, subresource };
}

function decodeSegment(segment: string | undefined): string | undefined {
  try {
    return segment && decodeURIComponent(segment);
  } catch {
    throw new StatusError("BadRequest", "the path has an invalid percent-encoding");
  }
}

async function read({ caller, reader, store }: Session, target: Target, request: Request): Promise<Response> {
  const { namespace, name } = target;
  const isEditor = namespace !== undefined && hasRoleIn(caller, "editor", namespace);
  // A client that waits for a rollout must see the updates that follow from its earlier writes.
  // The ingress may have sent those writes to another replica of this server.
  if (isEditor && target.resource.storage === "deployment" && isWaiting(request))
    await store.flush(namespace, { force: request.headers.has("x-forwarded-proto") });
  if (isEditor) store.visit(namespace);
  const response = await reader.serve(target, request);
  if (!isEditor || name === undefined || request.headers.get("kubectl-command") !== "kubectl apply")
    return response;
  // kubectl does not write an unchanged object, so the read carries the warnings that every apply must show.
  const stored = target.resource.storage === "computed" ? undefined : await store.get(keyIn(target));
  const { diagnostics } = translate({ objects: stored ? [stored.object] : [], isAlone: true });
  return withWarnings(
    response,
    diagnostics.filter(({ severity, isHarmful }) => severity === "warning" || isHarmful),
  );
}
