/** Resolves the Services of an Ingress path or an HTTPRoute rule to the workloads that serve it. */
import type { Service, ServicePort } from "kubernetes-types/core/v1";
import { formatKey } from "../../object.ts";
import type { Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import type { Workload } from "../workload.ts";
import { backendsOf, selectedByService, type Backend } from "./services.ts";

export interface ServiceReference {
  readonly origin: Field;
  readonly service: Field<Service>;
  readonly port: Field<ServicePort>;
  readonly weight?: number | undefined;
}

export interface RouteBackend extends Backend {
  /** The field of the item of `hosts`. A route with one workload needs none, so that any ingress can serve it. */
  readonly backends?: Readonly<Record<string, number>>;
}

export function routeBackendsOf(
  references: readonly ServiceReference[],
  index: ObjectIndex,
): readonly RouteBackend[] {
  const found = new Map<Workload, RouteBackend>();
  for (const { origin, service, port, weight = 1 } of references) {
    const { name } = service.object;
    if (service.value?.spec?.type === "ExternalName")
      origin.error(
        `the ingress routes only to pods, and service/${name} is an ExternalName: run a proxy for it`,
      );
    for (const { workload, target } of weight === 0
      ? []
      : backendsOf(selectedByService(service, index), port)) {
      const { backends = {}, target: earlier = target } = found.get(workload) ?? {};
      if (earlier !== target)
        origin.error(
          `one route cannot lead to the ports ${earlier} and ${target} of ${formatKey(workload)}: remove one`,
        );
      const key = `service/${name}`;
      found.set(workload, {
        workload,
        target,
        backends: { ...backends, [key]: (backends[key] ?? 0) + weight },
      });
    }
  }
  return [...found.values()].map(({ backends, ...one }) =>
    found.size > 1 && backends ? { ...one, backends } : one,
  );
}
