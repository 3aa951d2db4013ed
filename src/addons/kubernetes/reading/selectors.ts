/** The label and field selectors of a request. */
import type { LabelSelector } from "kubernetes-types/meta/v1";
import type { KubernetesObject } from "../../../kubernetes/object.ts";
import { valueAt } from "../../../kubernetes/schema/json.ts";
import { matches, type Requirement, type Selector } from "../../../kubernetes/translate/selectors.ts";
import type { Target } from "../reader.ts";
import { StatusError } from "../status-error.ts";

export type Filter = (object: KubernetesObject) => boolean;

const selectorLengthMax = 4_096;
const referenceFields = ["kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath"];

const selectableFields: Readonly<Record<string, readonly string[]>> = {
  Pod: [
    "spec.nodeName",
    "spec.restartPolicy",
    "spec.schedulerName",
    "spec.serviceAccountName",
    "spec.hostNetwork",
    "status.phase",
    "status.podIP",
    "status.nominatedNodeName",
  ],
  Event: [
    ...referenceFields.flatMap((field) => [`involvedObject.${field}`, `regarding.${field}`]),
    "reason",
    "type",
    "source",
    "reportingComponent",
    "reportingController",
  ],
  Secret: ["type"],
  Service: ["spec.clusterIP", "spec.type"],
  Namespace: ["status.phase"],
  Node: ["spec.unschedulable"],
  ReplicaSet: ["status.replicas"],
  ReplicationController: ["status.replicas"],
  Job: ["status.successful"],
};

function fieldValue(object: KubernetesObject, field: string): unknown {
  if (field === "status.successful") return valueAt(object, "status", "succeeded") ?? 0;
  if (field === "source") return valueAt(object, "source", "component");
  const isFlag = field === "spec.unschedulable" || field === "spec.hostNetwork";
  return valueAt(object, ...field.split(".")) ?? (isFlag ? false : "");
}

export function filterOf({ resource, namespace, name }: Target, query: URLSearchParams): Filter {
  const labels = termsOf(query, "labelSelector", /,(?![^(]*\))/).map(parseLabelTerm);
  const fields = termsOf(query, "fieldSelector", /(?<!\\),/)
    .filter(Boolean)
    .map((term) => parseFieldTerm(term, resource.kind));
  return (object) =>
    (namespace === undefined || object.metadata.namespace === namespace) &&
    (name === undefined || object.metadata.name === name) &&
    matchesLabels(labels, object.metadata.labels) &&
    fields.every((test) => test(object));
}

function termsOf(query: URLSearchParams, parameter: string, separator: RegExp): readonly string[] {
  const text = query.get(parameter)?.trim() ?? "";
  if (text.length > selectorLengthMax)
    throw new StatusError("BadRequest", `${parameter} is longer than ${selectorLengthMax} characters`);
  return text === "" ? [] : text.split(separator).map((term) => term.trim());
}

function parseLabelTerm(term: string): Requirement {
  const [, not, key, comparison, value, membership, set] =
    /^(!\s*)?([\w./-]+)(?:\s*(==?|!=)\s*([\w.-]*)|\s+(in|notin)\s*\(([\w\s.,-]*)\))?$/.exec(term) ?? [];
  const values = (value ?? set)?.split(",").map((one) => one.trim());
  if (key === undefined || (not && values))
    throw new StatusError(
      "BadRequest",
      `invalid label selector ${JSON.stringify(term)}; use KEY, !KEY, KEY=VALUE, KEY!=VALUE, KEY in (A,B) or KEY notin (A,B)`,
    );
  return { key, values, isNegated: not !== undefined || comparison === "!=" || membership === "notin" };
}

function parseFieldTerm(term: string, kind: string): Filter {
  const [, field = "", comparison, escaped = ""] = /^([\w.]+)(==?|!=)(.*)$/.exec(term) ?? [];
  const fields = ["metadata.name", "metadata.namespace", ...(selectableFields[kind] ?? [])];
  if (!fields.includes(field))
    throw new StatusError(
      "BadRequest",
      `invalid field selector ${JSON.stringify(term)}; compare one of ${fields.join(", ")} with = or !=`,
    );
  const value = escaped.replace(/\\([\\,=])/g, "$1");
  return (object) => (String(fieldValue(object, field)) === value) !== (comparison === "!=");
}

export function matchesLabels(selector: Selector, labels: Readonly<Record<string, string>> = {}): boolean {
  return selector.length === 0 || matches(selector, new Map(Object.entries(labels)));
}

export function requirementsOf({ matchLabels = {}, matchExpressions = [] }: LabelSelector): Selector {
  return [
    ...Object.entries(matchLabels).map(([key, value]) => ({ key, values: [value], isNegated: false })),
    ...matchExpressions.map(({ key, operator, values = [] }) => ({
      key,
      values: operator.endsWith("In") ? values : undefined,
      isNegated: operator.includes("Not"),
    })),
  ];
}

export function formatSelector(selector: LabelSelector): string {
  const terms = requirementsOf(selector).map(({ key, values, isNegated }) => {
    if (values === undefined) return isNegated ? `!${key}` : key;
    return values.length === 1
      ? `${key}${isNegated ? "!=" : "="}${values[0]}`
      : `${key} ${isNegated ? "notin" : "in"} (${values.join()})`;
  });
  return terms.join();
}
