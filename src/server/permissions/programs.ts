/**
 * Authorization rules for programs, in addition to the rules of their role. Every program has extra
 * permissions for its own deployment and store. A program with `api: self` has only these permissions.
 */
import type { WatchApi } from "../../api/watch.ts";
import { ingressProgram } from "../../model/ingress/site.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { formatCaller } from "../../model/permissions/access.ts";
import { hasRole, type Caller, type Need } from "../../model/permissions/caller.ts";
import { isOwn, isSelfOnly } from "../../model/permissions/program.ts";
import { publicStatusKey } from "../../model/storage/store.ts";
import type { WatchLine } from "../../model/watch/stream.ts";
import type { ObservedRoute } from "../http/request-observer.ts";
import { programRefusal, requirePermission } from "./forbidden-errors.ts";
import { isReleaseHistory, outdatedRunsName } from "../../model/deployment/release.ts";

const ofDeployment = "/v1/deployments/:namespace/:name";
const readValue = "GET /v1/stores/:namespace/:name/values/:key";
const ofDocument = "/v1/documents/:namespace/:name";
const ownChanges = [`POST ${ofDeployment}/restart`, `PUT ${ofDeployment}/scale`];
/**
 * The HTTP routes that a program with `api: self` may call. Their responses are filtered or reveal nothing
 * about other deployments. A new route is closed to such programs until it is listed here.
 */
const openToSelf = [
  "/v1/self",
  "/v1/self/problems",
  "/v1/self/gauges",
  "/v1/status",
  "/v1/openapi.json",
  "/v1/deployments",
  "/v1/stores",
  "/v1/watch",
  "/v1/watch/ack",
  "/v1/watch/took",
];

/** Authorizes a request, and returns the caller with its effective role. Throws `forbidden`. */
export function authorize(
  caller: Caller,
  route: ObservedRoute,
  { namespace, name, key }: Readonly<Record<string, string | undefined>>,
  api: { readonly watch: WatchApi },
): Caller {
  // A deployment that names a document as its certificate shares that document with the ingress.
  const isIngressRead =
    caller.program?.deployment === ingressProgram && `${route.method} ${route.path}` === `GET ${ofDocument}`;
  if (isIngressRead && namespace && name && api.watch.isCertificate({ namespace, name }))
    return { ...caller, role: "editor", namespaces: [namespace] };
  if (isOwn(caller, { namespace, name }) && isForOwner(route))
    return hasRole(caller, "editor") ? caller : { ...caller, role: "editor" };
  if (isSelfOnly(caller) && !openToSelf.includes(route.path))
    throw new ProblemError(programRefusal(caller, route.needs, namespace));
  const isStatusRead = key === publicStatusKey && `${route.method} ${route.path}` === readValue;
  requirePermission(caller, isStatusRead ? "look" : needOf(route, name), namespace);
  return caller;
}

/** `apply` writes the release history, and must see the markers of incomplete or replaced data. */
function needOf({ method, path, needs }: ObservedRoute, name = ""): Need {
  if (path !== ofDocument || method === "DELETE") return needs;
  if (isReleaseHistory({ name })) return method === "GET" ? "look" : "deploy";
  return method === "GET" && (name === outdatedRunsName || name.startsWith("muster-unfinished-"))
    ? "deploy"
    : needs;
}

function isForOwner({ method, path, needs }: ObservedRoute): boolean {
  // Recovering a store after quorum loss may leave a lock with two holders, so owning a store does not
  // entitle a program to recover it.
  if (path.startsWith("/v1/stores/")) return needs !== "operate" && !path.endsWith("/recovery");
  return path.startsWith(ofDeployment) && (needs === "look" || ownChanges.includes(`${method} ${path}`));
}

/**
 * Throws `forbidden` for a program that scales itself in a namespace without a quota. With no quota, the
 * program could fill all machines with its replicas.
 */
export function refuseScaleWithoutQuota(caller: Caller, namespace: string): never {
  throw new ProblemError({
    code: "forbidden",
    message: `${formatCaller(caller)}, and a program can scale itself only in a namespace with a quota of CPU, memory or replicas`,
    next: `an operator can run: muster namespace quota ${namespace} --replicas 10`,
  });
}

/**
 * Filters a namespace's watch messages down to those that a program with `api: self` may see: its own
 * deployment, store and routes.
 */
export function ownLines(caller: Caller, lines: readonly WatchLine[]): readonly WatchLine[] {
  const own = caller.program?.deployment;
  return lines.flatMap((line): WatchLine[] => {
    if ("synced" in line) {
      const stores = line.unsureStores && { unsureStores: line.unsureStores.filter((name) => name === own) };
      const documents = line.unsureDocuments && { unsureDocuments: [] };
      return [{ ...line, unsure: line.unsure.filter((name) => name === own), ...stores, ...documents }];
    }
    if ("value" in line) return line.value.startsWith(`${own}/`) ? [line] : [];
    if ("deployment" in line) return line.deployment === own ? [line] : [];
    if ("event" in line) return line.event === own ? [line] : [];
    return "beat" in line || "problem" in line || "route" in line ? [line] : [];
  });
}
