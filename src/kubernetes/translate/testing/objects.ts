/** Builders of valid objects for the translator's tests. Fields are the members of a YAML flow map. */
import { formatPath } from "../../../manifest/field-path.ts";
import { defined } from "../../../model/assert.ts";
import type { ContainerTemplate, DeploymentSpec } from "../../../model/deployment/spec.ts";
import { formatKey, type Diagnostic, type KubernetesObject } from "../../object.ts";
import { resourceOf } from "../../resources.ts";
import { validateObject } from "../../schema/validate.ts";
import { translate } from "../translate.ts";

function parse(fields: string): object {
  return Object(Bun.YAML.parse(`{${fields}}`));
}

export function validated(value: unknown): KubernetesObject {
  const { object, errors, unknownFields } = validateObject(value, { namespace: "shop" });
  if (object === undefined || unknownFields.length > 0)
    throw new Error(JSON.stringify([errors, unknownFields]));
  return object;
}

export function object(
  kind: string,
  name: string,
  fields: string | object,
  annotations = "",
): KubernetesObject {
  const metadata = { name, annotations: parse(annotations) };
  return validated({
    apiVersion: resourceOf(kind)?.apiVersion,
    kind,
    metadata,
    ...(typeof fields === "string" ? parse(fields) : fields),
  });
}

export type Parts = Partial<
  Record<"kind" | "name" | "app" | "spec" | "pod" | "container" | "annotations", string>
>;

/** Returns a workload with one container, by default the Deployment `web`. The label `app` defaults to the name. */
export function workload(parts: Parts = {}): KubernetesObject {
  const {
    kind = "Deployment",
    name = "web",
    app = name,
    spec = "",
    pod = "",
    container = "",
    annotations = "",
  } = parts;
  const restartPolicy = kind.endsWith("Job") ? "Never" : "Always";
  const template = {
    metadata: { labels: { app }, annotations: parse(annotations) },
    spec: {
      restartPolicy,
      containers: [{ name: "main", image: "app:1", ...parse(container) }],
      ...parse(pod),
    },
  };
  if (kind === "Pod") return object(kind, name, { ...template, metadata: { ...template.metadata, name } });
  if (kind === "CronJob")
    return object(kind, name, {
      spec: { schedule: "@daily", jobTemplate: { spec: { template } }, ...parse(spec) },
    });
  const selector = kind === "Job" || kind === "ReplicationController" ? null : { matchLabels: { app } };
  return object(kind, name, { spec: { selector, template, ...parse(spec) } });
}

export function service(spec = "", name = "web"): KubernetesObject {
  return object("Service", name, {
    spec: { selector: { app: name }, ports: [{ port: 80, targetPort: 8080 }], ...parse(spec) },
  });
}

export function claim(spec = "", name = "data"): KubernetesObject {
  return object("PersistentVolumeClaim", name, {
    spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } }, ...parse(spec) },
  });
}

/** Returns the spec of the first object. */
export function specOf(first: KubernetesObject, ...others: readonly KubernetesObject[]): DeploymentSpec {
  const { workloads, diagnostics } = translate({ objects: [first, ...others] });
  return defined(
    workloads.find(({ key }) => key.name === first.metadata.name),
    JSON.stringify(diagnostics),
  ).spec;
}

export function containerOf(parts: Parts, ...others: readonly KubernetesObject[]): ContainerTemplate {
  return defined(specOf(workload(parts), ...others).template.containers[0], "a container");
}

/** Returns the places of the diagnostics of one severity, as in `service/web spec.type`. */
export function placesOf(
  severity: Diagnostic["severity"],
  ...objects: readonly KubernetesObject[]
): string[] {
  return translate({ objects })
    .diagnostics.filter((one) => one.severity === severity)
    .map(({ object, path }) => `${formatKey(object)} ${formatPath(path)}`);
}
