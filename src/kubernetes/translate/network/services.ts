/** Translates Services into the aliases and published ports of the workloads that they select. */
import type { Service, ServicePort } from "kubernetes-types/core/v1";
import { formatKey } from "../../object.ts";
import type { Draft } from "../draft.ts";
import { choose, type Field } from "../field.ts";
import { hostPortsOf, statedPublic } from "../node-ports.ts";
import { MultiMap, type ObjectIndex } from "../object-index.ts";
import { selectorOfLabels } from "../selectors.ts";
import { declaredPort, runningContainers, type Workload } from "../workload.ts";
import { checkService, clusterIpOf } from "./service-checks.ts";

export interface PublishedPort {
  readonly origin: Field;
  readonly container: number;
  readonly published: number;
  readonly protocol: string;
  readonly public?: Draft;
}

export interface Services {
  readonly aliases: MultiMap<Workload, Draft>;
  readonly published: MultiMap<Workload, PublishedPort>;
  /** The published ports that are part of the template. The aliases publish the others. */
  readonly templatePorts: MultiMap<Workload, PublishedPort>;
}

export function protocolOf(port: Field<{ protocol?: string }>): string {
  return choose(port.get("protocol"), { TCP: "tcp", UDP: "udp" }).value ?? "tcp";
}

export function selectedByService(service: Field<Service>, index: ObjectIndex): readonly Workload[] {
  const selector = selectorOfLabels(service.get("spec").get("selector"));
  return selector.length === 0 || service.value?.spec?.type === "ExternalName" ? [] : index.select(selector);
}

/** Returns the workload's port behind a Service's port, or undefined if the workload does not serve it. */
function targetOf(port: Field<ServicePort>, workload: Workload): number | undefined {
  const target = port.get("targetPort").value || (port.get("port").value ?? 0);
  // A chart's Jobs often have the labels of its server, but listen on no port.
  if (typeof target === "number" && !workload.isJob) return target;
  return declaredPort(runningContainers(workload), target, port.get("protocol").value);
}

export interface Backend {
  readonly workload: Workload;
  readonly target: number;
}

/** Returns the workloads that get a port's connections from outside the fleet. */
export function backendsOf(selected: readonly Workload[], port: Field<ServicePort>): readonly Backend[] {
  const all = selected.flatMap((workload) => {
    const target = targetOf(port, workload);
    return target === undefined ? [] : { workload, target };
  });
  const servers = all.filter(({ workload }) => workload.pod.get("restartPolicy").value === "Always");
  return servers.length > 0 ? servers : all;
}

export function translateServices(index: ObjectIndex, hasPartialViews: boolean): Services {
  const services: Services = {
    aliases: new MultiMap(),
    published: new MultiMap(),
    templatePorts: new MultiMap(),
  };
  for (const service of index.ofKind<Service>("Service")) {
    const selected = selectedByService(service, index);
    checkService(service, selected, index);
    const ports = new MultiMap<Workload, Draft>();
    const stated = statedPublic(service);
    const isPublic =
      stated.value === undefined && service.value?.spec?.type === "LoadBalancer" ? true : stated;
    for (const port of service.get("spec").get("ports").items()) {
      const protocol = protocolOf(port);
      const backends = backendsOf(selected, port);
      if (selected.length > 0 && backends.length === 0)
        port.get("targetPort").note("no selected container declares this port, so connections to it fail");
      const hostPorts = port.map((value) => hostPortsOf(service.value ?? {}, value)).value ?? [];
      const origin = port.get("nodePort");
      if (hostPorts.length === 0 && origin.value) origin.error("requires the type NodePort or LoadBalancer");
      if (hostPorts.length > 0 && backends.length > 1 && hasPartialViews)
        service
          .get("spec")
          .get("selector")
          .error(
            `selects ${backends.length} workloads, which cannot share a published port with partial views: narrow the selector`,
          );
      // A kept template still publishes the port when a canary joins.
      const owner = backends.find(
        ({ workload }) => workload.kept?.isUnversioned || hasPartialViews,
      )?.workload;
      const serving = new Set(backends.map(({ workload }) => workload));
      for (const workload of selected) {
        const target = targetOf(port, workload);
        if (target === undefined) continue;
        const usesHost = workload.pod.get("hostNetwork").value === true;
        if (usesHost && hostPorts.length > 0)
          port.note(
            `is not published, because ${formatKey(workload)} uses the host's network: connect to port ${target} of its nodes`,
          );
        const numbers = usesHost || !serving.has(workload) ? [] : hostPorts;
        const open = numbers.map((published) => ({
          origin,
          container: target,
          published,
          protocol,
          public: isPublic,
        }));
        for (const one of open) services.published.add(workload, one);
        for (const one of workload === owner ? open : []) services.templatePorts.add(workload, one);
        const published = workload === owner || numbers.length === 0 ? undefined : origin.with(numbers);
        const fields = {
          name: port.get("name"),
          port: port.get("port"),
          protocol,
          published,
          public: published && isPublic,
        };
        ports.add(workload, port.with({ ...fields, target: port.get("targetPort").with(target) }));
      }
    }
    for (const workload of selected) services.aliases.add(workload, aliasOf(service, ports.get(workload)));
  }
  return services;
}

function aliasOf(service: Field<Service>, ports: readonly Draft[]): Draft {
  const spec = service.get("spec");
  const each = clusterIpOf(service).value === "None";
  if (!each && ports.length === 0) return undefined;
  return service.with({
    name: service.get("metadata").get("name"),
    ports: spec.get("ports").with(ports),
    each,
    unready: spec.get("publishNotReadyAddresses"),
    local: spec.get("internalTrafficPolicy").value === "Local" && !each,
  });
}
