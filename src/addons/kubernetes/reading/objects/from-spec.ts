/** Objects made from a deployment's spec, for a deployment without an object and for viewers. */
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { isWorkload, resourceOf } from "../../../../kubernetes/resources.ts";
import { withDefaults } from "../../../../kubernetes/schema/defaults.ts";
import { kindLabel, metadataLabel } from "../../../../kubernetes/translate/names.ts";
import type { ContainerTemplate, DeploymentSpec } from "../../../../model/deployment/spec.ts";
import { withheld } from "../../../../model/permissions/redaction.ts";
import { isEverywhere } from "../../../../model/scheduling/constraints.ts";
import type { DeploymentView } from "../../../../model/views.ts";
import { timestampOf, uidOf } from "./metadata.ts";

const restartPolicies = { always: "Always", "on-failure": "OnFailure", never: "Never" };
const pullPolicies = { always: "Always", missing: "IfNotPresent", never: "Never" };
const concurrencyPolicies = { skip: "Forbid", wait: "Allow", replace: "Replace" };

function kindOf({ job, place, template }: DeploymentSpec): string {
  if (job !== undefined) return job.schedule === undefined ? "Job" : "CronJob";
  const kind = template.labels[kindLabel] ?? "";
  if (template.document === withheld && isWorkload({ kind }) && !kind.endsWith("Job")) return kind;
  return isEverywhere(place) ? "DaemonSet" : "Deployment";
}

function objectOf(
  view: DeploymentView,
  kind: string,
  name: string,
  spec: object,
  labels = {},
): KubernetesObject {
  const { namespace, rollout } = view;
  const creationTimestamp = timestampOf((rollout?.former[0] ?? rollout)?.declaredMs ?? 0);
  const generation = rollout?.version ?? 1;
  const metadata = {
    namespace,
    name,
    labels,
    uid: uidOf(kind, namespace, name),
    creationTimestamp,
    generation,
  };
  return withDefaults({ apiVersion: resourceOf(kind)?.apiVersion ?? "v1", kind, metadata, spec });
}

export function workloadFromSpec(view: DeploymentView): KubernetesObject {
  const { [kindLabel]: _kind, [metadataLabel]: _digest, ...own } = view.spec.template.labels;
  const labels = { ...own, ...selectorOf(view.spec) };
  const kind = kindOf(view.spec);
  return objectOf(view, kind, view.name, workloadSpecOf(kind, view.spec, labels), labels);
}

function selectorOf({ name }: DeploymentSpec): Record<string, string> {
  return { "muster/deployment": name };
}

function workloadSpecOf(kind: string, spec: DeploymentSpec, labels: object): object {
  const { job, replicas } = spec;
  const pod = {
    initContainers: spec.template.initContainers.map(containerOf),
    containers: spec.template.containers.map(containerOf),
    restartPolicy: restartPolicies[spec.template.restart],
    terminationGracePeriodSeconds: Math.ceil(spec.template.stopTimeoutMs / 1_000),
    runtimeClassName: spec.template.runtime,
    hostNetwork: spec.template.networkMode === "host",
  };
  if (kind === "Pod") return pod;
  const template = { metadata: { labels }, spec: pod };
  if (job === undefined) {
    const selector = kind === "ReplicationController" ? selectorOf(spec) : { matchLabels: selectorOf(spec) };
    return kind === "DaemonSet" ? { selector, template } : { replicas, selector, template };
  }
  const { schedule, timeZone, completions } = job;
  const run = { template, completions, parallelism: job.parallel, backoffLimit: job.tries - 1 };
  const suspend = replicas === 0 || job.paused === true;
  if (kind === "Job") return { ...run, suspend };
  return {
    schedule,
    timeZone,
    suspend,
    concurrencyPolicy: concurrencyPolicies[job.overlap],
    jobTemplate: { spec: run },
  };
}

function containerOf({
  name,
  image,
  pull,
  entrypoint,
  command,
  env,
  ports,
  resources,
  stdin,
  stdinOnce,
  terminal,
}: ContainerTemplate): object {
  const {
    cpuMillis,
    memoryBytes,
    reservedCpuMillis = cpuMillis,
    reservedMemoryBytes = memoryBytes,
    reservedDiskBytes,
  } = resources;
  return {
    name,
    image,
    imagePullPolicy: pullPolicies[pull],
    command: entrypoint?.filter((text) => text !== withheld),
    args: command?.filter((text) => text !== withheld),
    env: Object.entries(env).flatMap(([name, value]) =>
      typeof value === "string" && value !== withheld ? [{ name, value }] : [],
    ),
    ports: ports.map(({ container, protocol }) => ({
      containerPort: container,
      protocol: protocol.toUpperCase(),
    })),
    resources: {
      limits: quantitiesOf(cpuMillis, memoryBytes),
      requests: quantitiesOf(reservedCpuMillis, reservedMemoryBytes, reservedDiskBytes),
    },
    stdin,
    stdinOnce,
    tty: terminal,
  };
}

function quantitiesOf(cpuMillis: number, memoryBytes: number, diskBytes = 0): object {
  return {
    ...(cpuMillis > 0 && { cpu: `${cpuMillis}m` }),
    ...(memoryBytes > 0 && { memory: `${Math.ceil(memoryBytes / 1024)}Ki` }),
    ...(diskBytes > 0 && { "ephemeral-storage": `${Math.ceil(diskBytes / 1024)}Ki` }),
  };
}

export function servicesFromSpec(view: DeploymentView): readonly KubernetesObject[] {
  const published = view.spec.template.containers
    .flatMap(({ ports }) => ports)
    .filter((port) => port.published && !port.direct);
  return (view.spec.aliasMaps ?? []).map((alias) => {
    const ports = (alias.ports ?? []).map(({ name, port, target, protocol }) => {
      const open = published.findLast(
        (one) => !alias.each && one.container === target && one.protocol === protocol,
      );
      return { name, port, targetPort: target, protocol: protocol.toUpperCase(), nodePort: open?.published };
    });
    return objectOf(view, "Service", alias.name, {
      type: ports.some(({ nodePort }) => nodePort !== undefined) ? "NodePort" : "ClusterIP",
      ports,
      selector: selectorOf(view.spec),
      clusterIP: alias.each && "None",
      publishNotReadyAddresses: alias.unready,
    });
  });
}

export function autoscalersFromSpec(view: DeploymentView): readonly KubernetesObject[] {
  const { name, scale } = view.spec;
  if (scale === undefined) return [];
  const target = { type: "Utilization", averageUtilization: scale.cpuPercent };
  const spec = {
    scaleTargetRef: { apiVersion: "apps/v1", kind: kindOf(view.spec), name },
    minReplicas: scale.min,
    maxReplicas: scale.max,
    metrics: [{ type: "Resource", resource: { name: "cpu", target } }],
  };
  return [objectOf(view, "HorizontalPodAutoscaler", name, spec)];
}
