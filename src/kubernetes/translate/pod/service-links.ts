/**
 * `enableServiceLinks`: the variables of all Services of the namespace. They are in a config set that exists even
 * without a Service, so no Service replaces a pod. The reconciliation updates the sets.
 */
import type { Service } from "kubernetes-types/core/v1";
import { memoized } from "../../memoized.ts";
import type { Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import type { Workload } from "../workload.ts";
import { serviceVariablesOf } from "./service-variables.ts";

/** Each workload's spec has a copy of the variables, and each change of a Service rewrites all those specs. */
const variablesMax = 1_000;
const copiesMax = 50_000;

const allVariablesOf = memoized((index: ObjectIndex) =>
  index
    .ofKind<Service>("Service")
    .flatMap(({ object, value }) => (object.name === "kubernetes" ? [] : serviceVariablesOf(value))),
);

/** A kept template gets no further variables, because a program may read a name such as `REDIS_PORT` as a number. */
export function hasServiceLinks({ pod, kept }: Workload): boolean {
  return kept === undefined && pod.get("enableServiceLinks").value !== false;
}

/** Returns the reason why a workload gets only the variables that it mentions. */
function restrictionOf(index: ObjectIndex, isOperatorOnly: boolean): string | undefined {
  if (isOperatorOnly) return "an editor's Service must not change an operator-only workload";
  const most = Math.min(variablesMax, Math.floor(copiesMax / index.workloads.length));
  const { length } = allVariablesOf(index);
  return length > most ? `the namespace has ${length} of them, and the limit is ${most}` : undefined;
}

export function linkedVariablesOf(
  index: ObjectIndex,
  isOperatorOnly: boolean,
): ReturnType<typeof serviceVariablesOf> {
  return restrictionOf(index, isOperatorOnly) === undefined ? allVariablesOf(index) : [];
}

/** Warns at a Service, because its write does not check the workloads that lose their variables through it. */
export function checkLinkedService(service: Field, index: ObjectIndex): void {
  const reason = restrictionOf(index, false);
  if (reason !== undefined && index.workloads.some(hasServiceLinks))
    service.warning(`new pods get only the Service variables that they mention, because ${reason}`);
}

export function checkServiceLinks(workload: Workload, index: ObjectIndex, isOperatorOnly: boolean): void {
  const reason = restrictionOf(index, isOperatorOnly);
  if (reason === undefined || !hasServiceLinks(workload) || allVariablesOf(index).length === 0) return;
  const message = `the pods get only the Service variables that they mention, because ${reason}: add those that the image reads to env, or set this field to false`;
  workload.pod.get("enableServiceLinks")[isOperatorOnly ? "note" : "warning"](message);
}
