/**
 * kubectl and Helm go on after a refusal, so an open route could get the requests of a protected route that is
 * refused. The server therefore stores a second Ingress, which closes the paths of the refused object.
 */
import { listAt, mapAt, valueAt } from "../../../kubernetes/schema/json.ts";
import { validateObject } from "../../../kubernetes/schema/validate.ts";
import { isProtected } from "../../../kubernetes/translate/network/auth-annotations.ts";
import { closesPaths } from "../../../kubernetes/translate/network/hosts.ts";
import { refusedAnnotation } from "../../../kubernetes/translate/network/route.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { errorResponse, statusOf, withWarnings } from "../responses.ts";
import type { WriteRequest } from "./write-request.ts";

/** Runs a write. A valid protected version of the route deletes the second Ingress. */
export async function closingRefusedRoute(
  write: WriteRequest,
  run: (write: WriteRequest) => Promise<Response>,
): Promise<Response> {
  const [{ store }, { kind }, { namespace }] = [write.session, write.target.resource, write.target];
  if (write.dryRun || (kind !== "Ingress" && kind !== "HTTPRoute")) return run(write);
  let sent: unknown;
  const [result] = await Promise.allSettled([run({ ...write, onObject: (value) => (sent = value) })]);
  const own = { kind, namespace, name: String(valueAt(sent, "metadata", "name")) };
  const name = ["refused", kind, ...(own.name.match(/[a-z\d]+/gi) ?? [])].join("-").toLowerCase();
  const key = { kind: "Ingress", namespace, name };
  if (result.status === "fulfilled") {
    if (isProtected(sent) && (await store.get(key))) await store.delete(key);
    return result.value;
  }
  if (!isProtected(sent) || ![400, 422].includes(statusOf(result.reason).code ?? 0)) throw result.reason;

  const read = async (one: typeof own) => (await store.get(one).catch(ignoreRefusal))?.object;
  const parents = listAt(sent, "spec", "parentRefs").slice(0, 32);
  const keys = parents.map((one) => ({ ...own, kind: "Gateway", name: String(valueAt(one, "name")) }));
  const [stored, ...gateways] = await Promise.all([own, ...keys].map(read));
  const metadata = { namespace, name, annotations: { [refusedAnnotation]: "true" } };
  const header = { apiVersion: "networking.k8s.io/v1", kind: key.kind, metadata };
  const ingressOf = (rules: readonly object[]) => validateObject({ ...header, spec: { rules } }, {}).object;
  // The mistake may be in a host or a path, so the paths of the stored version are closed too.
  const rules = [sent, stored].flatMap((route) => rulesOf(route, gateways));
  const object = ingressOf(rules.filter((rule) => ingressOf([rule])));
  // kubectl sends nothing for a file that equals the stored version again, so a needless Ingress would stay.
  if (!object || !closesPaths([object, stored, ...gateways].flatMap((one) => one ?? []))) throw result.reason;
  const message = await store
    .write(key, () => ({ object }))
    .then(
      () => `its unprotected paths get 503 until you correct it, or delete ingress/${name}`,
      (error: unknown) => `an open route may get its requests: ${statusOf(error).message}`,
    );
  const warning = { severity: "warning", object: own, path: [], message } as const;
  return withWarnings(errorResponse(result.reason, write.request), [warning]);
}

/** Returns Ingress rules that cover the protected paths of an Ingress or HTTPRoute, which may be invalid. */
function rulesOf(route: unknown, gateways: readonly unknown[]): readonly object[] {
  const orElse = (list: readonly unknown[], other: readonly unknown[]) => (list.length > 0 ? list : other);
  const listeners = gateways.flatMap((one) => listAt(one, "spec", "listeners"));
  const inherited = listeners.map((one) => valueAt(one, "hostname"));
  const hostnames = orElse(listAt(route, "spec", "hostnames"), inherited);
  const rules = orElse(listAt(route, "spec", "rules"), valueAt(route, "spec", "defaultBackend") ? [{}] : []);
  return rules.flatMap((rule) => {
    if (valueAt(route, "kind") === "HTTPRoute" && !isProtected(rule)) return [];
    const matches = listAt(rule, "matches").map((one) => valueAt(one, "path"));
    const paths = orElse([...listAt(rule, "http", "paths"), ...matches], [{}]).map((one) => {
      const { value, path = value, type, pathType = type } = mapAt(one);
      return {
        // A regular expression is cut to the fixed text at its start.
        path: `/${path ?? ""}`.replace(/^\/+/, "/").replace(/(?:[^/][?*]|[^\w/.~-]).*/s, ""),
        pathType: /(Exact|Prefix)$/.exec(String(pathType))?.[1] ?? "ImplementationSpecific",
        backend: { service: { name: "refused", port: { number: 80 } } },
      };
    });
    const hosts = orElse(hostnames, [valueAt(rule, "host")]).map((host) => String(host ?? "").toLowerCase());
    return hosts.map((host) => ({ host: host.replace(/^.*\/\/|\.?(?:[:/].*)?$/g, ""), http: { paths } }));
  });
}
