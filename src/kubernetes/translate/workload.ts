/** The parts that all workload kinds have in common. */
import type { CronJob } from "kubernetes-types/batch/v1";
import type { Container, PodSpec, PodTemplateSpec } from "kubernetes-types/core/v1";
import type { LabelSelector } from "kubernetes-types/meta/v1";
import type { Field } from "./field.ts";
import type { Compatibility, KeptSpec } from "./translation.ts";
import { linkedServicesOf } from "./pod/service-variables.ts";

interface ControllerSpec {
  readonly replicas?: number;
  readonly selector?: LabelSelector;
  readonly template?: PodTemplateSpec;
}

export interface Workload {
  readonly kind: string;
  readonly namespace: string;
  readonly name: string;
  readonly root: Field;
  /** The parent of the pod template. For a CronJob, this is the spec of its Jobs. */
  readonly spec: Field<ControllerSpec>;
  readonly pod: Field<PodSpec>;
  /** The pod's labels and annotations, sorted by key. */
  readonly labels: ReadonlyMap<string, string>;
  readonly annotations: ReadonlyMap<string, string>;
  readonly isJob: boolean;
  /** Whether the pods get a token and the address of the API. */
  readonly hasToken?: boolean;
  /** Set if the workload keeps its stored template. */
  readonly kept: KeptSpec | undefined;
}

export const podNameLabel = "statefulset.kubernetes.io/pod-name";
export const podIndexLabel = "apps.kubernetes.io/pod-index";
export const completionIndexLabel = "batch.kubernetes.io/job-completion-index";
/** Labels whose values differ between the pods of one workload. */
export const perPodLabels: readonly string[] = [podNameLabel, podIndexLabel, completionIndexLabel];

/** Metadata that depends on how or where an object was applied. */
const bookkeeping = [
  "kubectl.kubernetes.io/last-applied-configuration",
  "controller-uid",
  "batch.kubernetes.io/controller-uid",
];

export function workloadOf(root: Field, compatibility?: Compatibility): Workload {
  const { kind, name, namespace = "default" } = root.object;
  const parent: Field = kind === "CronJob" ? root.as<CronJob>().get("spec").get("jobTemplate") : root;
  const spec = parent.as<{ spec: ControllerSpec }>().get("spec");
  const template = kind === "Pod" ? root.as<PodTemplateSpec>() : spec.get("template");
  const labels = template.get("metadata").get("labels");
  const jobLabels = kind === "Job" ? { "job-name": name, "batch.kubernetes.io/job-name": name } : {};
  return {
    kind,
    namespace,
    name,
    root,
    spec,
    pod: template.get("spec"),
    labels: metadataMap(labels.with({ ...jobLabels, ...labels.value })),
    annotations: metadataMap(template.get("metadata").get("annotations")),
    isJob: kind === "Job" || kind === "CronJob",
    kept: compatibility?.kept?.get(name),
  };
}

function metadataMap(field: Field<Record<string, string | undefined>>): ReadonlyMap<string, string> {
  return new Map(
    field
      .entries()
      .filter(([key]) => !bookkeeping.includes(key))
      .map(([key, { value = "" }]) => [key, value]),
  );
}

export function isSidecar(initContainer: Field<Container>): boolean {
  return initContainer.get("restartPolicy").value === "Always";
}

export function allContainers({ pod }: Workload): Field<Container>[] {
  return [...pod.get("containers").items(), ...pod.get("initContainers").items()];
}

/** Returns the main containers, followed by the native sidecars. */
export function runningContainers({ pod }: Workload): Field<Container>[] {
  return [...pod.get("containers").items(), ...pod.get("initContainers").items().filter(isSidecar)];
}

/** Returns the number of the first declared port that has the given name or number. */
export function declaredPort(
  containers: readonly Field<Container>[],
  port: string | number,
  protocol = "TCP",
): number | undefined {
  return containers
    .flatMap((container) => container.get("ports").items())
    .filter((one) => (one.get("protocol").value ?? "TCP") === protocol)
    .find((one) => one.get("name").value === port || one.get("containerPort").value === port)?.value
    ?.containerPort;
}

/** Returns the kind and name of each ConfigMap, Secret and claim that the pod refers to. */
export function referencesOf(workload: Workload): (readonly [kind: string, name: string | undefined])[] {
  const containers = allContainers(workload).flatMap(({ value }) => value ?? []);
  const variables = containers.flatMap(({ env = [] }) => env.flatMap(({ valueFrom }) => valueFrom ?? []));
  const imports = containers.flatMap(({ envFrom = [] }) => envFrom);
  const volumes = workload.pod.value?.volumes ?? [];
  const projections = volumes.flatMap(({ projected }) => projected?.sources ?? []);
  const names = {
    ConfigMap: [
      ...variables.map(({ configMapKeyRef }) => configMapKeyRef?.name),
      ...imports.map(({ configMapRef }) => configMapRef?.name),
      ...[...volumes, ...projections].map(({ configMap }) => configMap?.name),
    ],
    Secret: [
      ...variables.map(({ secretKeyRef }) => secretKeyRef?.name),
      ...imports.map(({ secretRef }) => secretRef?.name),
      ...volumes.map(({ secret }) => secret?.secretName),
      ...projections.map(({ secret }) => secret?.name),
    ],
    Service: containers.flatMap(linkedServicesOf),
    PersistentVolumeClaim: volumes.map(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName),
  };
  return Object.entries(names).flatMap(([kind, list]) =>
    [...new Set(list)].filter(Boolean).map((name) => [kind, name] as const),
  );
}

export function serviceAccountOf({ pod }: Workload): Field<string> {
  const account = pod.get("serviceAccountName").or(pod.get("serviceAccount"));
  return account.or(pod.with("default"));
}

/** Refuses the combination of a workload and another object's field, whichever of them is new. */
export function refuseWith({ root }: Workload, other: Field, message: string): void {
  for (const field of [other, root.as<PodTemplateSpec>().get("metadata").get("name")]) field.harmful(message);
}
