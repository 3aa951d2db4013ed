/** The responses that are the same for every caller: version, health, discovery and OpenAPI. */
import type { APIGroup, APIResource } from "kubernetes-types/meta/v1";
import { isWorkload, resources, type Resource } from "../../kubernetes/resources.ts";
import { gatewayVersion } from "../../kubernetes/schema/gateway-types.ts";
import { extraResources } from "./reading/extra-resources.ts";

const computed = { storage: "computed", namespaced: false, shortNames: [] } as const;

/** Kinds that are questions about the caller. */
export const reviews: readonly Resource[] = [
  {
    ...computed,
    apiVersion: "authorization.k8s.io/v1",
    kind: "SelfSubjectAccessReview",
    plural: "selfsubjectaccessreviews",
  },
  {
    ...computed,
    apiVersion: "authentication.k8s.io/v1",
    kind: "SelfSubjectReview",
    plural: "selfsubjectreviews",
  },
];

const betaResources = resources
  .filter(({ apiVersion }) => apiVersion === gatewayVersion || apiVersion === "security.istio.io/v1")
  .map((resource) => ({ ...resource, apiVersion: `${resource.apiVersion}beta1` }));

export const servedResources: readonly Resource[] = [
  ...resources,
  ...betaResources,
  ...extraResources,
  ...reviews,
];

export function groupOf(apiVersion: string): string {
  return apiVersion.slice(0, Math.max(0, apiVersion.indexOf("/")));
}

function versionOf(apiVersion: string): string {
  return apiVersion.slice(apiVersion.indexOf("/") + 1);
}

type Subresource = Omit<APIResource, "singularName" | "namespaced">;

export function subresourcesOf({ kind }: Resource): readonly Subresource[] {
  if (["Deployment", "StatefulSet", "ReplicaSet", "ReplicationController"].includes(kind))
    return [
      {
        name: "scale",
        group: "autoscaling",
        version: "v1",
        kind: "Scale",
        verbs: ["get", "patch", "update"],
      },
    ];
  if (kind !== "Pod") return [];
  return [
    { name: "log", kind, verbs: ["get"] },
    { name: "exec", kind: "PodExecOptions", verbs: ["create", "get"] },
    { name: "attach", kind: "PodAttachOptions", verbs: ["create", "get"] },
    { name: "portforward", kind: "PodPortForwardOptions", verbs: ["create", "get"] },
    { name: "eviction", group: "policy", version: "v1", kind: "Eviction", verbs: ["create"] },
  ];
}

function verbsOf(resource: Resource): string[] {
  if (reviews.includes(resource)) return ["create"];
  if (groupOf(resource.apiVersion) === "metrics.k8s.io") return ["get", "list"];
  const reads = ["get", "list", "watch"];
  if (resource.storage === "computed") return resource.kind === "Node" ? [...reads, "patch"] : reads;
  return [
    ...reads,
    "create",
    "update",
    "patch",
    "delete",
    ...(resource.kind === "Namespace" ? [] : ["deletecollection"]),
  ];
}

function describeResource(resource: Resource): APIResource[] {
  const { kind, plural, namespaced, shortNames } = resource;
  const isInAll = isWorkload(resource) || kind === "Service" || kind === "HorizontalPodAutoscaler";
  return [
    {
      name: plural,
      singularName: kind.toLowerCase(),
      namespaced,
      kind,
      verbs: verbsOf(resource),
      shortNames: [...shortNames],
      categories: isInAll ? ["all"] : [],
    },
    ...subresourcesOf(resource).map((one) => ({
      ...one,
      name: `${plural}/${one.name}`,
      singularName: "",
      namespaced,
    })),
  ];
}

/** Returns a document without schemas. The parameter `fieldValidation` makes clients leave validation to the server. */
function openApiOf(prefix: string, members: readonly Resource[]): object {
  const paths = members.map(({ apiVersion, kind, plural, namespaced }) => {
    const patch = {
      "x-kubernetes-group-version-kind": { group: groupOf(apiVersion), version: versionOf(apiVersion), kind },
      parameters: ["dryRun", "fieldValidation"].map((name) => ({
        name,
        in: "query",
        schema: { type: "string" },
      })),
      responses: { 200: { description: "OK" } },
    };
    return [`/${prefix}${namespaced ? "/namespaces/{namespace}" : ""}/${plural}/{name}`, { patch }];
  });
  return {
    openapi: "3.0.0",
    info: { title: "Muster", version: "v1" },
    paths: Object.fromEntries(paths),
    components: { schemas: {} },
  };
}

function buildDocuments(): ReadonlyMap<string, object> {
  const groups: APIGroup[] = [];
  const paths: Record<string, object> = {};
  const platform = `linux/${process.arch === "x64" ? "amd64" : process.arch}`;
  // The schema requires these fields.
  const build = { buildDate: "", compiler: "", gitCommit: "", gitTreeState: "", goVersion: "" };
  const documents = new Map<string, object>([
    // A suffix after `-` would be a pre-release, which fails the `kubeVersion` constraints of charts.
    ["/version", { major: "1", minor: "34", gitVersion: "v1.34.3+muster", platform, ...build }],
    ["/api", { kind: "APIVersions", versions: ["v1"], serverAddressByClientCIDRs: [] }],
    ["/apis", { kind: "APIGroupList", apiVersion: "v1", groups }],
    ["/openapi/v3", { paths }],
  ]);
  for (const [groupVersion, members] of Map.groupBy(servedResources, ({ apiVersion }) => apiVersion)) {
    const name = groupOf(groupVersion);
    const prefix = `${name === "" ? "api" : "apis"}/${groupVersion}`;
    documents.set(`/${prefix}`, {
      kind: "APIResourceList",
      apiVersion: "v1",
      groupVersion,
      resources: members.flatMap(describeResource),
    });
    documents.set(`/openapi/v3/${prefix}`, openApiOf(prefix, members));
    paths[prefix] = { serverRelativeURL: `/openapi/v3/${prefix}` };
    if (name === "") continue;
    const preferredVersion = { groupVersion, version: versionOf(groupVersion) };
    const group: APIGroup = groups.find((one) => one.name === name) ?? {
      name,
      versions: [],
      preferredVersion,
    };
    if (group.versions.length === 0) groups.push(group);
    group.versions.push(preferredVersion);
    documents.set(`/apis/${name}`, { kind: "APIGroup", apiVersion: "v1", ...group });
  }
  return documents;
}

const documents = buildDocuments();

export function serveDiscovery(path: string): Response | undefined {
  if (["/healthz", "/livez", "/readyz"].includes(path)) return new Response("ok");
  if (path === "/openapi/v2")
    return new Response("", {
      headers: { "content-type": "application/com.github.proto-openapi.spec.v2.v1.0+protobuf" },
    });
  const document = documents.get(path);
  return document && Response.json(document);
}
