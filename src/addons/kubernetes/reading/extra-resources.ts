/** The read-only kinds that exist only in the API server. */
import type { Resource } from "../../../kubernetes/resources.ts";

export const metricsVersion = "metrics.k8s.io/v1beta1";

const computed = { storage: "computed", namespaced: true, shortNames: [] } as const;

export const extraResources: readonly Resource[] = [
  { ...computed, apiVersion: "apps/v1", kind: "ControllerRevision", plural: "controllerrevisions" },
  { ...computed, apiVersion: metricsVersion, kind: "PodMetrics", plural: "pods" },
  { ...computed, apiVersion: metricsVersion, kind: "NodeMetrics", plural: "nodes", namespaced: false },
  // The list is always empty. k9s repeats its request until it gets one.
  {
    ...computed,
    apiVersion: "apiextensions.k8s.io/v1",
    kind: "CustomResourceDefinition",
    plural: "customresourcedefinitions",
    namespaced: false,
    shortNames: ["crd", "crds"],
  },
];
