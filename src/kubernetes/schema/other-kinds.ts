/** Kinds that the API server does not store: those that `muster apply` keeps, and advice for the rest. */
import { quoteEscaped } from "../../manifest/validation/check.ts";
import { nearest } from "../../manifest/validation/nearest.ts";
import { resources } from "../resources.ts";

const monitoringKinds: ReadonlyMap<string, readonly string[]> = new Map([
  [
    "monitoring.coreos.com",
    ["ServiceMonitor", "PodMonitor", "PrometheusRule", "Probe", "ScrapeConfig", "AlertmanagerConfig"],
  ],
  ["azmonitoring.coreos.com", ["ServiceMonitor", "PodMonitor"]],
  ["monitoring.googleapis.com", ["PodMonitoring", "ClusterPodMonitoring", "Rules", "ClusterRules"]],
  ["operator.victoriametrics.com", ["VMServiceScrape", "VMPodScrape", "VMRule"]],
]);

/** Returns whether a kind only configures monitoring, so that an application runs the same without it. */
export function isMonitoringKind(apiVersion: string, kind: string): boolean {
  return monitoringKinds.get(apiVersion.split("/")[0] ?? "")?.includes(kind) ?? false;
}

const advice: readonly (readonly [kinds: RegExp, text: string])[] = [
  [/^(Kustomization|Component)$/, "render it first: kustomize build DIR | muster apply -f -"],
  [
    /^(CustomResourceDefinition|APIService)$/,
    "Muster's API cannot be extended, so remove it, and declare the workloads that its operator would create",
  ],
  [
    /^(Validating|Mutating)(Webhook|Admission)/,
    "Muster has no admission control, so remove it, and check or change the manifests before you apply them",
  ],
  [/^(GRPCRoute|IngressRoute|Route|VirtualService)$/, "use an Ingress or HTTPRoute instead"],
  [/^ReferenceGrant$/, "a route can use only the Services and Secrets of its own namespace, so remove it"],
  [/^(TCP|UDP|TLS)Route$/, "use a Service of type LoadBalancer instead"],
  [
    /^(Endpoints|EndpointSlice)$/,
    "Muster computes endpoints, so give the Service a selector, or connect to the address directly",
  ],
  [/^(Node|Event)$/, "Muster computes these objects, so remove it"],
  [
    /^(Certificate|ManagedCertificate|Issuer|ClusterIssuer)$/,
    "Muster's ingress requests its own certificates, so remove it",
  ],
];

export function describeUnsupportedKind(kind: string): string {
  const similar = nearest(
    kind.slice(0, 64),
    resources.map((resource) => resource.kind),
  );
  const next =
    advice.find(([kinds]) => kinds.test(kind))?.[1] ??
    (similar === undefined
      ? "remove the object, or turn it off in the chart's values"
      : `did you mean ${similar}?`);
  return `${/^\w{1,64}$/.test(kind) ? kind : quoteEscaped(kind.slice(0, 64))} is not supported; ${next}`;
}
