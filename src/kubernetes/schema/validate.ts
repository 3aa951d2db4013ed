/** Validation of an object, and of a change to an object, by the rules of kube-apiserver. */
import type { FieldMessage, KubernetesObject } from "../object.ts";
import { withDefaults } from "./defaults.ts";
import { refuseAt } from "./findings.ts";
import { mapAt, valueAt } from "./json.ts";
import { normalizeObject, type Validation, type ValidationOptions } from "./normalize.ts";
import { checkRules } from "./rules/check-rules.ts";
import { dnsLabel, nameFormat } from "./rules/formats.ts";
import { typeOfKind } from "./type-table.ts";

/** Checks a complete object, and returns its stored form, which `normalizeObject` describes. */
export function validateObject(value: unknown, options: ValidationOptions): Validation {
  const { object, ...findings } = normalizeObject(value, options);
  if (object === undefined) return findings;
  const { name, namespace } = object.metadata;
  const nameErrors = { name: nameFormat(object.kind)(name), namespace: namespace && dnsLabel(namespace) };
  for (const [field, error] of Object.entries(nameErrors))
    if (error) refuseAt(findings, ["metadata"])([field], error);
  const type = typeOfKind(object.apiVersion, object.kind);
  if (type === undefined) checkRules(object.metadata, "ObjectMeta", ["metadata"], findings);
  else checkRules(withDefaults(object), type, [], findings);
  if (findings.errors.length === 0) return { ...findings, object };
  return { ...findings, errors: findings.errors.map((error) => locateInStringData(error, value)) };
}

/** Moves an error about a key of `data` to `stringData`, if the user wrote the key there. */
function locateInStringData(error: FieldMessage, source: unknown): FieldMessage {
  const [field, key = ""] = error.path;
  const isFolded = field === "data" && Object.hasOwn(mapAt(source, "stringData"), key);
  return isFolded ? { ...error, path: ["stringData", key] } : error;
}

/** Immutable fields by kind. Unlike in Kubernetes, a Pod may change, because Muster replaces its replica. */
const immutable: Readonly<Record<string, readonly string[]>> = {
  Deployment: ["spec.selector"],
  ReplicaSet: ["spec.selector"],
  DaemonSet: ["spec.selector"],
  StatefulSet: ["spec.selector", "spec.serviceName", "spec.podManagementPolicy", "spec.volumeClaimTemplates"],
  Job: ["spec.template.spec", "spec.completions", "spec.completionMode", "spec.backoffLimitPerIndex"],
  Secret: ["type"],
  PersistentVolumeClaim: ["spec.accessModes", "spec.storageClassName", "spec.volumeMode", "spec.selector"],
  RoleBinding: ["roleRef"],
  ClusterRoleBinding: ["roleRef"],
  StorageClass: ["provisioner", "parameters", "reclaimPolicy", "volumeBindingMode"],
  PriorityClass: ["value", "preemptionPolicy"],
  IngressClass: ["spec.controller"],
};

/** Returns an error for each immutable field that differs between two valid objects. */
export function validateUpdate(before: KubernetesObject, after: KubernetesObject): FieldMessage[] {
  const [old, next] = [withDefaults(before), withDefaults(after)];
  const frozen = before["immutable"] === true ? ["immutable", "data", "binaryData"] : [];
  // A new deadline would replace the Pod's replica, and so run its program again.
  const withoutDeadline = (pod: KubernetesObject) => ({ ...mapAt(pod, "spec"), activeDeadlineSeconds: 0 });
  if (before.kind === "Pod" && Bun.deepEquals(withoutDeadline(old), withoutDeadline(next)))
    frozen.push("spec.activeDeadlineSeconds");
  return ["kind", "metadata.name", "metadata.namespace", ...(immutable[before.kind] ?? []), ...frozen]
    .map((path) => path.split("."))
    .filter((path) => !Bun.deepEquals(valueAt(old, ...path), valueAt(next, ...path)))
    .map((path) => ({
      path,
      message: `is immutable; restore its value, or delete the ${before.kind} and create it again`,
    }));
}
