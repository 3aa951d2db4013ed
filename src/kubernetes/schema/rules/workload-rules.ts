/** Rules that relate several fields of a workload or its pod. */
import type {
  DaemonSetSpec,
  DeploymentSpec,
  DeploymentStrategy,
  RollingUpdateDeployment,
  StatefulSetSpec,
} from "kubernetes-types/apps/v1";
import type { JobSpec } from "kubernetes-types/batch/v1";
import type {
  Container,
  EnvVar,
  Pod,
  PodSpec,
  PodTemplateSpec,
  ReplicationControllerSpec,
  ResourceRequirements,
  SeccompProfile,
  SecurityContext,
  Toleration,
  Volume,
  VolumeMount,
} from "kubernetes-types/core/v1";
import type { LabelSelector } from "kubernetes-types/meta/v1";
import type { Refuse } from "../findings.ts";
import { valueAt } from "../json.ts";
import { quantityNanos } from "../quantity.ts";
import { checkLabels } from "./metadata-rules.ts";
import { checkUnique, exactlyOne, type Rules } from "./rule.ts";

function matches({ matchLabels = {}, matchExpressions = [] }: LabelSelector, labels: unknown): boolean {
  return (
    Object.entries(matchLabels).every(([key, value]) => valueAt(labels, key) === value) &&
    matchExpressions.every(({ key, operator, values }) => {
      const label = valueAt(labels, key);
      return (typeof label === "string" && (values?.includes(label) ?? true)) !== operator.includes("Not");
    })
  );
}

function checkMounts(
  { spec }: PodTemplateSpec,
  base: readonly string[],
  refuse: Refuse,
  claims: readonly unknown[] = [],
): void {
  const names = new Set([...claims, ...(spec?.volumes ?? []).map(({ name }) => name)]);
  for (const list of ["initContainers", "containers"] as const)
    for (const [index, { volumeMounts = [] }] of (spec?.[list] ?? []).entries())
      for (const [mount, { name }] of volumeMounts.entries())
        if (!names.has(name))
          refuse(
            [...base, "spec", list, index, "volumeMounts", mount, "name"],
            "names no volume of the pod; add the volume to volumes",
          );
}

function checkController(
  { selector, template }: Pick<DaemonSetSpec, "selector" | "template">,
  refuse: Refuse,
  claims?: readonly unknown[],
): void {
  if (Object.keys(selector).length === 0)
    refuse(["selector"], "must not be empty; add the pod's labels as matchLabels");
  if (!matches(selector, template.metadata?.labels))
    refuse(["selector"], "does not match the pod template's labels; give both the same labels");
  if (template.spec?.restartPolicy !== "Always")
    refuse(["template", "spec", "restartPolicy"], "must be Always; use a Job for a program that finishes");
  if (template.spec?.activeDeadlineSeconds !== undefined)
    refuse(["template", "spec", "activeDeadlineSeconds"], "is allowed only in a Job or a Pod; remove it");
  checkMounts(template, ["template"], refuse, claims);
}

function checkStrategy({ type, rollingUpdate }: DeploymentStrategy, refuse: Refuse): void {
  if (type !== "RollingUpdate" && rollingUpdate)
    refuse(["rollingUpdate"], `cannot be combined with the type ${type}; remove it`);
}

function checkProgress({ maxSurge, maxUnavailable }: RollingUpdateDeployment, refuse: Refuse): void {
  if ([maxSurge, maxUnavailable].every((value) => Number.parseInt(String(value), 10) === 0))
    refuse(["maxUnavailable"], "must not be 0 when maxSurge is 0");
}

export const workloadRules: Rules = {
  DeploymentSpec(spec: DeploymentSpec, refuse) {
    checkController(spec, refuse);
    if ((spec.progressDeadlineSeconds ?? 0) <= (spec.minReadySeconds ?? 0))
      refuse(["progressDeadlineSeconds"], "must be greater than minReadySeconds");
  },
  ReplicaSetSpec: checkController,
  DaemonSetSpec: checkController,
  StatefulSetSpec(spec: StatefulSetSpec, refuse) {
    checkController(
      spec,
      refuse,
      spec.volumeClaimTemplates?.map(({ metadata }) => metadata?.name),
    );
  },
  ReplicationControllerSpec({ selector, template }: Required<ReplicationControllerSpec>, refuse) {
    checkController({ selector: { matchLabels: selector }, template }, refuse);
  },
  DeploymentStrategy: checkStrategy,
  StatefulSetUpdateStrategy: checkStrategy,
  RollingUpdateDeployment: checkProgress,
  RollingUpdateDaemonSet: checkProgress,
  JobSpec({ template, completionMode, completions, parallelism }: JobSpec, refuse) {
    if (template.spec?.restartPolicy === "Always")
      refuse(["template", "spec", "restartPolicy"], "must be Never or OnFailure in a Job");
    if (completionMode === "Indexed" && completions === undefined && parallelism !== undefined)
      refuse(["completions"], "is required when completionMode is Indexed");
    checkMounts(template, ["template"], refuse);
  },
  Pod: (pod: Pod, refuse) => checkMounts(pod, [], refuse),
  PodSpec({ containers, initContainers = [], volumes, nodeSelector, dnsPolicy, dnsConfig }: PodSpec, refuse) {
    checkUnique(containers, "containers", "name", refuse);
    checkUnique(volumes, "volumes", "name", refuse);
    checkLabels(nodeSelector, "nodeSelector", refuse);
    const names = new Set(containers.map(({ name }) => name));
    for (const [index, { name }] of initContainers.entries()) {
      if (names.has(name))
        refuse(["initContainers", index, "name"], "must be unique; another container has the same name");
      names.add(name);
    }
    if (dnsPolicy === "None" && !dnsConfig?.nameservers)
      refuse(["dnsConfig", "nameservers"], "is required when dnsPolicy is None");
  },
  Container(container: Container, refuse) {
    checkUnique(container.ports, "ports", "name", refuse);
    checkUnique(container.volumeMounts, "volumeMounts", "mountPath", refuse);
    for (const probe of ["livenessProbe", "startupProbe"] as const)
      if ((container[probe]?.successThreshold ?? 1) !== 1) refuse([probe, "successThreshold"], "must be 1");
  },
  ResourceRequirements({ requests = {}, limits }: ResourceRequirements, refuse) {
    for (const [name, request] of Object.entries(requests)) {
      const limit = quantityNanos(String(valueAt(limits, name)));
      if (limit !== undefined && (quantityNanos(request) ?? 0n) > limit)
        refuse(["requests", name], "must not exceed its limit");
    }
  },
  EnvVar(variable: EnvVar, refuse) {
    if (variable.valueFrom) exactlyOne("value", "valueFrom")(variable, refuse);
  },
  SecurityContext({ privileged, allowPrivilegeEscalation }: SecurityContext, refuse) {
    if (privileged && allowPrivilegeEscalation === false)
      refuse(["allowPrivilegeEscalation"], "must not be false in a privileged container");
  },
  SeccompProfile({ type, localhostProfile }: SeccompProfile, refuse) {
    if (type === "Localhost" && localhostProfile === undefined)
      refuse(["localhostProfile"], "is required with the type Localhost");
  },
  Toleration({ key, operator, value }: Toleration, refuse) {
    if (operator !== "Exists" && !key) refuse(["operator"], "must be Exists in a toleration without a key");
    if (operator === "Exists" && value) refuse(["value"], "must be empty with the operator Exists");
  },
  EnvVarSource: exactlyOne("configMapKeyRef", "secretKeyRef", "fieldRef", "resourceFieldRef", "fileKeyRef"),
  EnvFromSource: exactlyOne("configMapRef", "secretRef"),
  DownwardAPIVolumeFile: exactlyOne("fieldRef", "resourceFieldRef"),
  Probe: exactlyOne("exec", "httpGet", "tcpSocket", "grpc"),
  LifecycleHandler: exactlyOne("exec", "httpGet", "tcpSocket", "sleep"),
  Volume: ({ name: _name, ...sources }: Volume, refuse) =>
    exactlyOne(...Object.keys(sources))(sources, refuse),
  VolumeMount(mount: VolumeMount, refuse) {
    if (mount.subPath) exactlyOne("subPath", "subPathExpr")(mount, refuse);
  },
};
