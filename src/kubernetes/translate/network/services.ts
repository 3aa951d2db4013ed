/** Translates Services into the aliases and published ports of the workloads that they select. */
import type { Service, ServicePort } from "kubernetes-types/core/v1";
import { formatKey } from "../../object.ts";
import type { Draft } from "../draft.ts";
import { choose, type Field } from "../field.ts";
import { hostPortsOf } from "../node-ports.ts";
import { MultiMap, type ObjectIndex } from "../object-index.ts";
import { selectorOfLabels } from "../selectors.ts";
import { declaredPort, perPodLabels, runningContainers, type Workload } from "../workload.ts";

export interface PublishedPort {
  readonly origin: Field;
  readonly container: number;
  readonly published: number;
  readonly protocol: string;
}

export interface Services {
  readonly aliases: MultiMap<Workload, Draft>;
  readonly published: MultiMap<Workload, PublishedPort>;
}

export function protocolOf(port: Field<{ protocol?: string }>): string {
  return choose(port.get("protocol"), { TCP: "tcp", UDP: "udp" }).value ?? "tcp";
}

export function selectedByService(service: Field<Service>, index: ObjectIndex): readonly Workload[] {
  const selector = selectorOfLabels(service.get("spec").get("selector"));
  return selector.length === 0 ? [] : index.select(selector);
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

/** Returns the only workload behind a port. Refuses several at `origin`, because `what` belongs to one deployment. */
export function backendOf(
  selected: readonly Workload[],
  port: Field<ServicePort>,
  origin: Field,
  what: string,
): Backend | undefined {
  const [first, second] = backendsOf(selected, port);
  if (first === undefined || second === undefined) return first;
  return origin.error(
    `${formatKey(port.object)} selects ${formatKey(first.workload)} and ${formatKey(second.workload)}, but ${what} routes to one workload: narrow the Service's selector`,
  );
}

export function translateServices(index: ObjectIndex): Services {
  const services: Services = { aliases: new MultiMap(), published: new MultiMap() };
  for (const service of index.ofKind<Service>("Service")) {
    const selected = selectedByService(service, index);
    checkService(service, selected);
    for (const workload of selected) services.aliases.add(workload, aliasOf(service, workload));
    for (const port of service.get("spec").get("ports").items()) {
      const protocol = protocolOf(port);
      if (selected.length > 0 && selected.every((workload) => targetOf(port, workload) === undefined))
        port.get("targetPort").note("no selected container declares this port, so connections to it fail");
      const hostPorts = port.map((value) => hostPortsOf(service.value ?? {}, value)).value ?? [];
      const origin = port.get("nodePort");
      if (hostPorts.length === 0) {
        if (origin.value) origin.error("requires the type NodePort or LoadBalancer");
        continue;
      }
      const backend = backendOf(selected, port, service.get("spec").get("selector"), "a published port");
      if (backend === undefined) continue;
      const { workload, target } = backend;
      if (workload.pod.get("hostNetwork").value === true)
        port.note(
          `is not published, because ${formatKey(workload)} uses the host's network: connect to port ${target} of its nodes`,
        );
      else
        for (const published of hostPorts)
          services.published.add(workload, { origin, container: target, published, protocol });
    }
  }
  return services;
}

function clusterIpOf(service: Field<Service>): Field<string> {
  const spec = service.get("spec");
  return spec.get("clusterIP").or(spec.get("clusterIPs").map(([first]) => first));
}

function aliasOf(service: Field<Service>, workload: Workload): Draft {
  const spec = service.get("spec");
  const each = clusterIpOf(service).value === "None";
  const ports = spec
    .get("ports")
    .items()
    .flatMap((port) => {
      const target = targetOf(port, workload);
      if (target === undefined) return [];
      return port.with({
        name: port.get("name"),
        port: port.get("port"),
        target: port.get("targetPort").with(target),
        protocol: protocolOf(port),
      });
    });
  if (!each && ports.length === 0) return undefined;
  return service.with({
    name: service.get("metadata").get("name"),
    ports: spec.get("ports").with(ports),
    each,
    unready: spec.get("publishNotReadyAddresses"),
  });
}

function checkService(service: Field<Service>, selected: readonly Workload[]): void {
  const spec = service.get("spec");
  const type = spec.get("type");
  if (type.value === "ExternalName")
    return type.error("ExternalName is not supported: give the clients the external name itself");

  const selector = spec.get("selector");
  const perPod = selector.entries().find(([key]) => perPodLabels.includes(key));
  if (perPod !== undefined)
    perPod[1].error("a Service cannot select a single pod: use the name POD.SERVICE of a headless Service");
  else if (selector.entries().length === 0)
    selector.note("the Service has no selector, so its name does not resolve");
  else if (selected.length === 0)
    selector.note("matches no workload yet; the Service's name resolves once one does");

  const address = clusterIpOf(service);
  if (address.value && address.value !== "None")
    address.note("is ignored: each node has its own address for a Service, so connect by name");

  if (type.value !== "LoadBalancer") return;
  const ranges = spec.get("loadBalancerSourceRanges");
  const isOpen = "a published port accepts all clients that reach a node";
  if (ranges.value?.length && !ranges.value.includes("0.0.0.0/0"))
    ranges.error(`cannot be enforced, because ${isOpen}: remove the field, and use a firewall or an Ingress`);
  for (const [key, annotation] of service.get("metadata").get("annotations").entries())
    if (
      /load-?balancer.*(internal|source-ranges)/i.test(`${key}=${annotation.value?.slice(0, 16)}`) &&
      annotation.value !== "false"
    )
      annotation.warning(`is not enforced: ${isOpen}`);
}
