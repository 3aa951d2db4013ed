/** Finds the workloads whose specs depend on an object. */
import type { NetworkPolicy } from "kubernetes-types/networking/v1";
import type { KubernetesObject, ObjectKey } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { selectedByAutoscaler } from "./autoscalers.ts";
import type { Field } from "./field.ts";
import { selectedByIngress } from "./network/ingresses.ts";
import { peerSelectorsOf, selectedByPolicy } from "./network/policies.ts";
import { selectedByService } from "./network/services.ts";
import { ObjectIndex } from "./object-index.ts";
import { podTermsOf } from "./pod/placement.ts";
import type { Selector } from "./selectors.ts";
import type { Workload } from "./workload.ts";

/** Returns the workloads that an object selects, or that refer to it. */
export function dependentsOf(root: Field, index: ObjectIndex): readonly Workload[] {
  const { kind, name } = root.object;
  switch (kind) {
    case "Service":
      return selectedByService(root.as(), index);
    case "Ingress":
      return selectedByIngress(root.as(), index);
    case "NetworkPolicy":
      return selectedByPolicy(root.as(), index);
    case "HorizontalPodAutoscaler":
      return selectedByAutoscaler(root.as(), index);
    default:
      return isWorkload(root.object) ? index.workloadsNamed(name) : index.usersOf(kind, name);
  }
}

/** Returns the workloads whose specs may differ after a change of the given objects. */
export function affectedBy(objects: readonly KubernetesObject[], index: ObjectIndex): ReadonlySet<Workload> {
  const changed = new ObjectIndex(objects, []);
  const selectsChanged = (selector: Selector): boolean => changed.select(selector).length > 0;
  const changesNamespace = changed.ofKind("Namespace").length > 0;
  const causes = [
    ...changed.roots,
    ...index
      .ofKind<NetworkPolicy>("NetworkPolicy")
      .filter((policy) => changesNamespace || peerSelectorsOf(policy).some(selectsChanged)),
    // A published port or a route can pass from one workload to another.
    ...index.ofKind("Service").filter((service) => dependentsOf(service, changed).length > 0),
    ...(changed.ofKind("Ingress").length > 0 ? index.ofKind("Ingress") : []),
  ];
  return new Set([
    ...causes.flatMap((root) => dependentsOf(root, index)),
    ...index.workloads.filter((workload) =>
      podTermsOf(workload).some(({ selector }) => selectsChanged(selector)),
    ),
  ]);
}

/** Returns the objects, other than workloads, on which a workload's spec depends. */
export function sourcesOf({ name }: ObjectKey, objects: readonly KubernetesObject[]): readonly ObjectKey[] {
  const index = new ObjectIndex(
    objects.filter((one) => !isWorkload(one) || one.metadata.name === name),
    [],
  );
  const sources = index.roots.filter(
    (root) => !isWorkload(root.object) && dependentsOf(root, index).length > 0,
  );
  // A policy may select its own namespace by a label.
  const hasPolicy = sources.some(({ object }) => object.kind === "NetworkPolicy");
  return [...sources, ...(hasPolicy ? index.ofKind("Namespace") : [])].map(({ object }) => object);
}
