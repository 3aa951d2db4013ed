/** The rules for the fields of the Gateway API. */
import { gatewayGroup } from "../../schema/gateway-types.ts";
import type { Field } from "../field.ts";
import { guardFilters } from "../network/http-routes.ts";
import { internalPattern, isPublic } from "../network/route.ts";
import { each, harmful, ignored, refused, supported, unenforced, type Rules } from "./rule.ts";

function referenceTo(kind: string): Rules {
  return {
    name: "supported",
    ...each("group kind", refused(`refer to a ${kind}`, kind, "core")),
    namespace: (field) => refused(`move the ${kind} into this namespace`, field.object.namespace)(field),
  };
}

function gatewaySetting(field: Field): void {
  if (internalPattern.test(JSON.stringify(field.value)))
    field.error(`asks for an internal Gateway, but ${isPublic}: if that is safe, change the value`);
  else ignored("Muster's ingress serves every Gateway", "muster")(field);
}

const filter = refused(
  "the only filter is a RequestRedirect to HTTPS; remove it, or use hosts in a Muster manifest",
  "RequestRedirect",
  443,
  // The translation of the route reports these filters.
  ...guardFilters,
);

function backendFilters(field: Field): void {
  const items = Array.isArray(field.value) ? field.as<readonly { type?: string }[]>().items() : [];
  if (!items.some(({ value }) => guardFilters.includes(value?.type ?? ""))) filter(field);
}

const unseenPolicies = (own: string | undefined): string =>
  `Muster cannot see the policies of another namespace; if none protects this route, set the field, or the chart's value for it, to ${own}, where the Gateway need not exist`;

export const httpRouteSpec: Rules = {
  hostnames: "supported",
  parentRefs: {
    ...supported("name sectionName port"),
    namespace: (field) => harmful(unseenPolicies(field.object.namespace), field.object.namespace)(field),
    ...each("group kind", refused("refer to a Gateway", gatewayGroup, "Gateway")),
  },
  rules: {
    name: "informational",
    matches: {
      path: { type: refused("use Exact or PathPrefix", "Exact", "PathPrefix"), value: "supported" },
      ...each(
        "headers queryParams method",
        refused("the ingress routes only by host and path; remove the match"),
      ),
    },
    filters: {
      ...each("type requestHeaderModifier responseHeaderModifier requestMirror urlRewrite cors", filter),
      ...each("extensionRef externalAuth", ignored("a rule with this filter is not served")),
      requestRedirect: {
        scheme: "supported",
        ...each("hostname path port", filter),
        statusCode: ignored("the ingress redirects with the status 308", 308),
      },
    },
    backendRefs: { ...referenceTo("Service"), ...supported("port weight"), filters: backendFilters },
    timeouts: supported("request backendRequest"),
  },
};

const clientCertificates = refused(
  "the ingress neither checks nor sends client certificates; remove the field",
);

export const gatewaySpec: Rules = {
  ...each("gatewayClassName infrastructure", gatewaySetting),
  addresses: unenforced(isPublic),
  tls: clientCertificates,
  listeners: {
    ...supported("name hostname"),
    protocol: refused("use HTTP or HTTPS, or a Service of type LoadBalancer", "HTTP", "HTTPS"),
    // Traefik's Gateways name the ports of its container.
    port: refused("the ingress serves all routes on its own two ports; use 80 or 443", 80, 443, 8000, 8443),
    allowedRoutes: {
      kinds: ignored("a listener serves HTTPRoutes", [{ kind: "HTTPRoute" }]),
      namespaces: unenforced(
        "routes of other namespaces are always served, but without this listener's host name and certificate",
        { from: "Same" },
      ),
    },
    tls: {
      mode: refused("use an Ingress with ssl-passthrough", "Terminate"),
      certificateRefs: referenceTo("Secret"),
      options: unenforced("the ingress has the same TLS settings for all hosts"),
      frontendValidation: clientCertificates,
    },
  },
};
