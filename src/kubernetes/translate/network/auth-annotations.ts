/** Reads the annotations of an Ingress that ask for authentication, or that may do so. */
import { siteValues } from "../../../model/ingress/site-values.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Field } from "../field.ts";
import type { Guard, VerifierAddress } from "./route.ts";

export const guardPattern =
  /(?<![a-z])o?auth(?!ors?$)|jwt|snippet|middleware|plugins|(?:deny|black|block|allow|white)-?list|inbound-cidrs/;

/** Returns whether a route or rule may restrict access. A misplaced annotation in an invalid object counts too. */
export function isProtected(value: unknown): boolean {
  const text = JSON.stringify(value) ?? "";
  const names = text.matchAll(/"[\w.-]+\/([\w.-]+)":(?!""|"false")/g);
  const hasFilter = /"(?:ExternalAuth|ExtensionRef)"/i.test(text);
  return hasFilter || names.some(([, name = ""]) => guardPattern.test(name));
}

/** The annotations that are converted, or that have no effect on who is admitted, with their accepted values. */
const acceptedValues = new Map(
  Object.entries({
    "auth-url": /^/,
    "auth-signin": /^/,
    "auth-response-headers": /^/,
    "auth-method": /^GET$/,
    "auth-signin-redirect-param": /^rd$/,
    // The manuals of authentik and Authelia add these headers, which the ingress always sends.
    "auth-snippet":
      /^(?:proxy_set_header\s+X-Forwarded-(?:Host\s+\$(?:http_)?host|Method\s+\$request_method)\s*;\s*)+$/,
  }),
);
const ignoredPattern = /^auth-(?:cache-(?:key|duration)|keepalive(?:-.+)?|always-set-cookie)$/;

const urlPattern = /^(https?|\$scheme):\/\/([\w.$-]+)(?::(\d+))?(\/[^?]*)?(\?.*)?$/;
const servicePattern = /^([a-z\d-]+)(?:\.([a-z\d-]+)(\.svc(?:\.cluster\.local\.?)?)?)?$/;
const ownHostPattern = /^\$(?:(?:best_)?http_)?host$/;
const serviceUrl = "http://SERVICE.NAMESPACE.svc.cluster.local:PORT/PATH";

/** `annotations` are those that match `guardPattern`, by their names without a prefix. */
export function guardOf(
  annotations: readonly (readonly [name: string, annotation: Field<string>])[],
  hosts: readonly (string | undefined)[],
): Guard | undefined {
  const byName = new Map(annotations);
  for (const [name, origin] of annotations) {
    if (origin.value !== byName.get(name)?.value)
      return { origin, problem: "has another value under a second prefix: remove one" };
    if (ignoredPattern.test(name)) origin.note(`Muster's ingress ignores the annotation ${name}`);
    else if (acceptedValues.get(name)?.test(origin.value ?? "") !== true)
      return {
        origin,
        problem: `is not supported, and may protect the backend: remove it, and use nginx.ingress.kubernetes.io/auth-url: ${serviceUrl}, or hosts in a Muster manifest`,
      };
  }
  const origin = byName.get("auth-url") ?? annotations[0]?.[1];
  if (origin === undefined) return undefined;
  if (!byName.has("auth-url")) return { origin, problem: `needs the annotation auth-url: ${serviceUrl}` };
  const [, scheme, host = "", port, path = "/", query = ""] = urlPattern.exec(origin.value ?? "") ?? [];
  const address = addressOf({ scheme, host, port }, origin.object.namespace ?? "", hosts);
  if (address === undefined)
    return {
      origin,
      problem: `must name a Service or a path of the Ingress's own host: write ${serviceUrl} or https://$host/PATH`,
    };
  const signIn = byName.get("auth-signin");
  if (/[?&]rd=(?!https?:\/\/\$|\$scheme)/.test(signIn?.value ?? ""))
    signIn?.note(
      "rd gets the request's whole URL, so the verifier must allow its host, as with oauth2-proxy's --whitelist-domain",
    );
  const fields = omitUndefined({
    path: `${path}${query}`,
    headers: byName
      .get("auth-response-headers")
      ?.value?.match(/[^\s,]+/g)
      ?.slice(),
    signIn: signIn?.map(signInOf).value,
  });
  const { service = "verifier", port: number = 80 } = "service" in address ? address : {};
  const checked = siteValues.auth({ service, port: number, ...fields });
  return checked.ok
    ? { origin, address, fields }
    : { origin, problem: `cannot be converted: ${checked.error}` };
}

function addressOf(
  { scheme, host, port }: { scheme: string | undefined; host: string; port: string | undefined },
  own: string,
  hosts: readonly (string | undefined)[],
): VerifierAddress | undefined {
  if (port === undefined && ownHostPattern.test(host)) return { host: undefined };
  if (port === undefined && hosts.includes(host)) return { host };
  const [, service, namespace = own, suffix] = servicePattern.exec(host) ?? [];
  // Without the suffix, a name such as example.org may be a public one.
  const isService = scheme === "http" && service !== undefined && (suffix !== undefined || namespace === own);
  return isService && host !== "localhost" ? { service, namespace, port: Number(port ?? 80) } : undefined;
}

/** Removes the request's own host, the parameter `rd`, which the ingress adds, and Authelia's optional `rm`. */
function signInOf(url: string): string {
  const [, , host = "", port] = urlPattern.exec(url) ?? [];
  const [start = "", ...query] = url.split(/[?&]/);
  const base =
    ownHostPattern.test(host) && port === undefined ? start.replace(/^.*?\/\/[^/]*\/?/, "/") : start;
  const kept = query.filter((parameter) => !/^(?:rd=|rm=\$request_method$|$)/.test(parameter)).join("&");
  const absolute = base.replace(/^\$scheme:/, "https:").replace(/^https?:\/\/[^/]+$/, "$&/");
  return kept === "" ? absolute : `${absolute}?${kept}`;
}
