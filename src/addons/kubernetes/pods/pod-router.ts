/** Authorizes a pod's request by its account's Roles, and serves it within the pod's namespace. */
import { addAbortListener } from "node:events";
import type { MusterClient } from "../../../client/muster-client.ts";
import { Leases, leaseStoreOf } from "../../../kubernetes/objects/leases.ts";
import type { ObjectStore } from "../../../kubernetes/objects/stored-object.ts";
import {
  allows,
  servedRules,
  servedSummary,
  userInfoOf,
  type Action,
} from "../../../kubernetes/pod-api/rbac.ts";
import { reservationOf, sharedKeyPrefix } from "../../../model/storage/store.ts";
import { bearerOf } from "../../tokens/bearer.ts";
import { serveReview } from "../authorization.ts";
import { groupOf, reviews, serveDiscovery } from "../discovery.ts";
import { flagIn } from "../query.ts";
import { parsePath, route } from "../router.ts";
import { sessionLimits } from "../sessions.ts";
import { StatusError } from "../status-error.ts";
import type { Identity, Permissions } from "./permissions.ts";

const writeVerbs: Readonly<Record<string, string>> = {
  POST: "create",
  PUT: "update",
  PATCH: "patch",
  DELETE: "delete",
};

export function podRouter(operator: MusterClient, permissions: Permissions): typeof route {
  return async (session, request, signal) => {
    const { method, headers } = request;
    const url = new URL(request.url);
    const path = url.pathname.replace(/\/$/, "");
    const discovery = method === "GET" ? serveDiscovery(path) : undefined;
    if (discovery !== undefined) return discovery;
    if (headers.has("impersonate-user"))
      throw new StatusError("Forbidden", "a pod cannot act as another user");

    const target = parsePath(path);
    const { resource, namespace, subresource } = target;
    const isReview = reviews.includes(resource);
    const action = actionOf(method, target, url.searchParams);
    const authorize = () =>
      permissions.identify(bearerOf(request) ?? "", (identity) => {
        if (!isReview) requirePermission(identity, action, namespace);
      });
    const identity = await authorize();
    if (isReview)
      return serveReview(resource, request, {
        userInfo: userInfoOf(identity.account),
        denialOf: (asked) =>
          denialOf(
            identity,
            { ...asked, resource: joined(asked.resource, asked.subresource) },
            asked.namespace || undefined,
          ),
      });
    if (subresource === "scale") return route(session, request, signal);
    if (method !== "GET") {
      const store = storeOf(identity, identity.isOperatorOnly ? operator : session.client);
      return route({ ...session, store }, request, signal);
    }
    const ended = new AbortController();
    const timer = setInterval(() => authorize().catch(() => ended.abort()), sessionLimits.confirmMs);
    addAbortListener(signal, () => {
      clearInterval(timer);
      ended.abort();
    });
    // The name that was authorized also filters the response, however the rest of the selector is parsed.
    if (target.name === undefined && action.name !== undefined)
      url.searchParams.set(
        "fieldSelector",
        `metadata.name=${action.name},${url.searchParams.get("fieldSelector")}`,
      );
    const own = { ...target, namespace: identity.account.namespace };
    return session.reader.serve(own, new Request(url.href, { headers, signal: ended.signal }));
  };
}

function joined(plural: string, subresource: string | undefined): string {
  return subresource ? `${plural}/${subresource}` : plural;
}

function actionOf(
  method: string,
  { resource, subresource, name }: ReturnType<typeof parsePath>,
  query: URLSearchParams,
): Action {
  const subject = {
    group: groupOf(resource.apiVersion),
    resource: joined(resource.plural, subresource),
    name,
  };
  if (method === "DELETE" && name === undefined) return { ...subject, verb: "deletecollection" };
  if (method !== "GET") return { ...subject, verb: writeVerbs[method] ?? method };
  const isWatch = flagIn(query, "watch") && subresource !== "scale";
  const selected = /(?:^|,)metadata\.name==?([\w.-]+)(?:,|$)/.exec(query.get("fieldSelector") ?? "")?.[1];
  return {
    ...subject,
    name: name ?? selected,
    verb: isWatch ? "watch" : name === undefined ? "list" : "get",
  };
}

/** A request without a namespace needs a ClusterRoleBinding, as in Kubernetes. */
function denialOf(
  { account, grants, isOperatorOnly }: Identity,
  action: Action,
  namespace: string | undefined,
): string | undefined {
  const isServed = allows(servedRules, action) && (namespace ?? account.namespace) === account.namespace;
  const isGranted = grants.some(
    ({ rules = [], isClusterWide }) => (isClusterWide || namespace !== undefined) && allows(rules, action),
  );
  if (isServed && isGranted) return undefined;
  const { verb, resource, group } = action;
  const scope = namespace === undefined ? "at the cluster scope" : `in the namespace "${namespace}"`;
  const next = isServed
    ? `bind a role that allows it${isOperatorOnly ? ", as an operator" : ""}`
    : `in Muster, ${servedSummary}`;
  return `${resource} is forbidden: User "${userInfoOf(account).username}" cannot ${verb} resource "${resource}" in API group "${group}" ${scope}; ${next}`;
}

/**
 * Returns the store for a pod's writes. An operator-only workload reserves each Lease that it writes, so that
 * editors and their pods cannot change that Lease.
 */
function storeOf(identity: Identity, client: MusterClient): ObjectStore {
  const { account, workload, isOperatorOnly } = identity;
  const [leases, store] = [new Leases(client), leaseStoreOf(account.namespace)];
  const nothing = async (): Promise<void> => {};
  return {
    get: (key) => leases.get(key),
    async delete(key, options) {
      const deleted = await leases.delete(key, options);
      if (deleted && isOperatorOnly && options?.dryRun !== true)
        await client.stores.remove(store, reservationOf(sharedKeyPrefix + key.name));
      return deleted;
    },
    async write(key, update, options) {
      const reservation = reservationOf(sharedKeyPrefix + key.name);
      if (isOperatorOnly && options?.dryRun !== true) {
        const owner = await client.stores.get(store, reservation);
        if (Buffer.from(owner?.bytes ?? []).toString() !== workload)
          await client.stores.put(store, reservation, workload);
      }
      // A server-side apply is a patch that may create the Lease.
      const creation = { verb: "create", group: "coordination.k8s.io", resource: "leases", name: key.name };
      return leases.write(
        key,
        (current) => {
          if (current === undefined) requirePermission(identity, creation, key.namespace);
          return update(current);
        },
        options,
      );
    },
    visit: nothing,
    flush: nothing,
    close: nothing,
  };
}

function requirePermission(...request: Parameters<typeof denialOf>): void {
  const denial = denialOf(...request);
  if (denial !== undefined) throw new StatusError("Forbidden", denial);
}
