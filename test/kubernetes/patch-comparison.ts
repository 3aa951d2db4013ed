/** Upgrades and rollbacks that run both on kube-apiserver and through Muster's patch functions. */
import { join } from "node:path";
import type { KubernetesObject } from "../../src/kubernetes/object.ts";
import type { ObjectRecord } from "../../src/kubernetes/objects/stored-object.ts";
import { clientSideApply } from "../../src/kubernetes/patch/apply.ts";
import { PatchError } from "../../src/kubernetes/patch/patch-error.ts";
import { serverSideApply } from "../../src/kubernetes/patch/server-side-apply.ts";
import { strategicPatch } from "../../src/kubernetes/patch/strategic-patch.ts";
import { resourceOf } from "../../src/kubernetes/resources.ts";
import { withDefaults } from "../../src/kubernetes/schema/defaults.ts";
import { valueAt } from "../../src/kubernetes/schema/json.ts";
import { normalizeObject } from "../../src/kubernetes/schema/normalize.ts";
import { validateObject, validateUpdate } from "../../src/kubernetes/schema/validate.ts";
import { isMap } from "../../src/model/is-map.ts";
import type { ReferenceServer } from "./reference-server.ts";
import type { Upgrade } from "./upgrades.ts";

export interface Comparison {
  readonly way: "strategic patch" | "server-side apply" | "muster apply";
  readonly step: "install" | "upgrade" | "rollback";
  readonly label: string;
  readonly outcome: "equal" | "both refuse" | "only Kubernetes refuses" | "only Muster refuses" | "different";
  /** The fields that differ, or Kubernetes' reason for refusing. */
  readonly detail: string;
}

/** Values that kube-apiserver allocates or computes. */
const allocated = [
  /\.status$/,
  /^\.metadata\.(uid|resourceVersion|generation|creationTimestamp|managedFields)$/,
  /^\.spec\.(clusterIPs?|ipFamilies|ipFamilyPolicy|healthCheckNodePort|ports\.\d+\.nodePort)$/,
  /(controller-uid|job-name|deprecated\.daemonset\.template\.generation)$/,
];

/** Lists the differing fields. An allocated value counts only if Muster has it too. */
function differences(ours: unknown, theirs: unknown, path: string = ""): string[] {
  if (Bun.deepEquals(ours ?? null, theirs ?? null)) return [];
  if (ours === undefined && allocated.some((pattern) => pattern.test(path))) return [];
  // Go prints this optional field even if it is empty.
  if (ours === undefined && theirs === "" && path === ".spec.serviceName") return [];
  if (Array.isArray(ours) && Array.isArray(theirs)) return differences({ ...ours }, { ...theirs }, path);
  const keys = isMap(theirs) ? Object.keys({ ...(ours as object), ...theirs }) : [];
  if (keys.length === 0) return [`${path}: ${JSON.stringify(ours)} instead of ${JSON.stringify(theirs)}`];
  return keys.flatMap((key) => differences(valueAt(ours, key), valueAt(theirs, key), `${path}.${key}`));
}

export function renamed(object: KubernetesObject, name: string): KubernetesObject {
  const { namespace: _namespace, ...metadata } = object.metadata;
  return { ...object, metadata: { ...metadata, name } };
}

export function pathOf({ apiVersion, kind, metadata }: KubernetesObject): string {
  const resource = resourceOf(kind);
  const scope = resource?.namespaced ? "/namespaces/default" : "";
  return `/${apiVersion === "v1" ? "api" : "apis"}/${apiVersion}${scope}/${resource?.plural}/${metadata.name}`;
}

/** Returns the patched object, or the Status of a refusal. */
export async function sendPatch(
  server: ReferenceServer,
  object: KubernetesObject,
  type: string,
  patch: unknown,
  manager: string = "helm",
): Promise<unknown> {
  const isApply = type === "apply";
  const response = await server.fetch(
    `${pathOf(object)}?fieldManager=${manager}${isApply ? "&force=true" : ""}`,
    {
      method: "PATCH",
      headers: { "content-type": `application/${type}-patch+${isApply ? "yaml" : "json"}` },
      body: JSON.stringify(patch),
    },
  );
  return response.json();
}

interface Write {
  readonly body: unknown;
  readonly response: unknown;
}

/** Runs `kubectl apply` through a recording proxy, and returns its writes by object name. */
async function kubectlApply(
  server: ReferenceServer,
  items: readonly KubernetesObject[],
): Promise<Map<unknown, Write>> {
  const writes = new Map<unknown, Write>();
  await using proxy = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    idleTimeout: 0,
    async fetch(request) {
      const { method } = request;
      const { pathname, search } = new URL(request.url);
      // Without OpenAPI, kubectl takes the merge keys from its own types, which is much faster.
      if (pathname.startsWith("/openapi")) return new Response(null, { status: 404 });
      const text = await request.text();
      const headers = { "content-type": request.headers.get("content-type") ?? "" };
      const forwarded = await server.fetch(pathname + search, text ? { method, headers, body: text } : {});
      const response: unknown = await forwarded.json();
      const body: unknown = text && JSON.parse(text);
      if (body)
        writes.set(valueAt(body, "metadata", "name") ?? pathname.split("/").at(-1), { body, response });
      return Response.json(response, { status: forwarded.status });
    },
  });
  const kubeconfig = join(server.directory, "kubeconfig");
  const clusters = [{ name: "proxy", cluster: { server: proxy.url.origin } }];
  const contexts = [{ name: "proxy", context: { cluster: "proxy" } }];
  await Bun.write(kubeconfig, JSON.stringify({ clusters, contexts, "current-context": "proxy" }));
  const kubectl = Bun.spawn(["kubectl", "apply", "--validate=false", "--openapi-patch=false", "-f", "-"], {
    env: { PATH: process.env["PATH"], HOME: server.directory, KUBECONFIG: kubeconfig },
    stdio: [Buffer.from(JSON.stringify({ apiVersion: "v1", kind: "List", items })), "ignore", "pipe"],
  });
  const [errors] = await Promise.all([kubectl.stderr.text(), kubectl.exited]);
  if (writes.size === 0) throw new Error(`kubectl wrote nothing: ${errors}`);
  return writes;
}

/** Returns the record that Muster would store, or undefined if it refuses the write. */
function write(
  way: Comparison["way"],
  before: ObjectRecord | undefined,
  body: unknown,
): ObjectRecord | undefined {
  try {
    const { object } = normalizeObject(
      way === "strategic patch" && before ? strategicPatch(before.object, body) : body,
      {},
    );
    if (object === undefined) return undefined;
    let record: ObjectRecord = { object };
    if (way === "server-side apply") record = serverSideApply(before, object, "helm", body);
    if (way === "muster apply") record = { object: clientSideApply(before?.object, object, body) };
    const errors = [
      ...validateObject(record.object, {}).errors,
      ...(before ? validateUpdate(before.object, record.object) : []),
    ];
    return errors.length === 0 ? record : undefined;
  } catch (error) {
    if (error instanceof PatchError) return undefined;
    throw error;
  }
}

export function compare(
  ours: KubernetesObject | undefined,
  theirs: unknown,
): Pick<Comparison, "outcome" | "detail"> {
  if (valueAt(theirs, "kind") === "Status")
    return {
      outcome: ours ? "only Kubernetes refuses" : "both refuse",
      detail: String(valueAt(theirs, "message")),
    };
  if (ours === undefined) return { outcome: "only Muster refuses", detail: "" };
  const detail = differences(withDefaults(ours), theirs).join("; ");
  return { outcome: detail === "" ? "equal" : "different", detail };
}

/**
 * Installs, upgrades and rolls back each object in each way, under names that begin with `prefix`. A sequence
 * ends at its first outcome other than `equal`. The reference for `muster apply` is `kubectl apply`.
 */
export async function compareUpgrades(
  server: ReferenceServer,
  upgrades: readonly Upgrade[],
  prefix: string,
): Promise<Comparison[]> {
  const comparisons: Comparison[] = [];
  const records = new Map<string, ObjectRecord | undefined>();
  for (const step of ["install", "upgrade", "rollback"] as const) {
    const cases = upgrades.map(({ label, before, after }, index) => ({
      label,
      manifest: renamed(step === "upgrade" ? after : before, `${prefix}-${index}`),
    }));
    const writes = await kubectlApply(
      server,
      cases.map(({ manifest }) => manifest),
    );
    for (const { label, manifest } of cases) {
      const { name } = manifest.metadata;
      const check = (way: Comparison["way"], body: unknown, response: unknown): void => {
        const before = records.get(`${way} ${name}`);
        if (before === undefined && step !== "install") return;
        // kubectl sends nothing if the patch is empty, or if it cannot compute one.
        if (response === undefined) return;
        const record = write(way, before, body);
        const result = compare(record?.object, response);
        records.set(`${way} ${name}`, result.outcome === "equal" ? record : undefined);
        comparisons.push({ way, step, label, ...result });
      };
      const { body, response } = writes.get(name) ?? {};
      check("strategic patch", body, response);
      check("muster apply", manifest, response);
      const applied = renamed(manifest, `${name}-applied`);
      check("server-side apply", applied, await sendPatch(server, applied, "apply", applied));
    }
  }
  return comparisons;
}
