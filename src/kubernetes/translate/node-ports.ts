/** Chooses the host ports of NodePort and LoadBalancer Services, and records the choice in the Service. */
import type { Service, ServicePort } from "kubernetes-types/core/v1";
import { keyOf, type Diagnostic, type KubernetesObject } from "../object.ts";
import { Field } from "./field.ts";
import { digestOf } from "./names.ts";
import type { Protocol } from "../../model/network/protocol.ts";

/** Lists the ports of a LoadBalancer that are also published under their own number, as in `80/tcp,53/udp`. */
const publishedAnnotation = "muster/published-ports";
export const publicAnnotation = "muster/public";

const nodePortMin = 30_000;
const nodePortMax = 32_767;
const nodePortCount = nodePortMax - nodePortMin + 1;

type ServiceObject = Pick<Service, "metadata" | "spec">;

function protocolOf({ protocol }: ServicePort): Protocol {
  return protocol === "UDP" ? "udp" : "tcp";
}

function portId(port: ServicePort, number = port.port): string {
  return `${number}/${protocolOf(port)}`;
}

function hasNodePorts({ spec }: ServiceObject): boolean {
  return spec?.type === "NodePort" || spec?.type === "LoadBalancer";
}

/** Returns the first free node port from the one that the digest selects. */
function freeNodePort(
  { metadata }: ServiceObject,
  port: ServicePort,
  isFree: (number: number) => boolean,
): number | undefined {
  const start = Number.parseInt(digestOf(metadata?.namespace, metadata?.name, port.port), 16);
  for (let step = 0; step < nodePortCount; step += 1) {
    const number = nodePortMin + ((start + step) % nodePortCount);
    if (isFree(number)) return number;
  }
  return undefined;
}

function publishesOwnNumber({ metadata, spec }: ServiceObject, port: ServicePort): boolean {
  const recorded = metadata?.annotations?.[publishedAnnotation];
  return spec?.type === "LoadBalancer" && (recorded?.split(",").includes(portId(port)) ?? true);
}

/** Returns the host ports of one port of a Service. */
export function hostPortsOf(service: ServiceObject, port: ServicePort): readonly number[] {
  if (!hasNodePorts(service)) return [];
  const nodePort = port.nodePort || (freeNodePort(service, port, () => true) ?? nodePortMin);
  return publishesOwnNumber(service, port) && port.port !== nodePort ? [nodePort, port.port] : [nodePort];
}

/** Returns all host ports that a Service holds. */
export function publishedPortsOf(service: ServiceObject): readonly { port: number; protocol: Protocol }[] {
  return (service.spec?.ports ?? []).flatMap((one) =>
    hostPortsOf(service, one).map((port) => ({ port, protocol: protocolOf(one) })),
  );
}

/** Returns the Service with its host ports recorded. The ports of `previous` are kept, even if `isTaken`. */
export function assignPorts(
  object: KubernetesObject,
  previous: KubernetesObject | undefined,
  isTaken: (port: number, protocol: Protocol) => boolean,
): { readonly service: KubernetesObject; readonly diagnostics: readonly Diagnostic[] } {
  const service: ServiceObject = object;
  const before: ServiceObject = previous ?? {};
  const diagnostics: Diagnostic[] = [];
  if (!hasNodePorts(service)) {
    const ports = (service.spec?.ports ?? []).map(({ nodePort: _released, ...port }) => port);
    return { service: hasNodePorts(before) ? withPorts(object, ports, undefined) : object, diagnostics };
  }
  const fields = new Field(service, keyOf(object), diagnostics).get("spec").get("ports").items();
  const ports = (service.spec?.ports ?? []).map((port) => ({ ...port }));
  const oldPorts = new Map((before.spec?.ports ?? []).map((port) => [portId(port), port]));
  const held = new Set(publishedPortsOf(before).map(({ port, protocol }) => `${port}/${protocol}`));
  const used = new Set<string>();
  const claim = (port: ServicePort, number: number): boolean => {
    const id = portId(port, number);
    if (used.has(id) || (!held.has(id) && isTaken(number, protocolOf(port)))) return false;
    used.add(id);
    return true;
  };

  // Explicit ports go first and earlier choices second, so that a new choice takes neither.
  for (const [at, port] of ports.entries()) {
    if (!port.nodePort) continue;
    const field = fields[at]?.get("nodePort");
    if (port.nodePort < nodePortMin || port.nodePort > nodePortMax)
      field?.error(`must be from ${nodePortMin} to ${nodePortMax}`);
    else if (!claim(port, port.nodePort))
      field?.error(`port ${port.nodePort} is already allocated: choose another, or remove nodePort`);
  }
  for (const port of ports) {
    const kept = oldPorts.get(portId(port))?.nodePort;
    if (!port.nodePort && kept && claim(port, kept)) port.nodePort = kept;
  }
  for (const [at, port] of ports.entries()) {
    port.nodePort ||= freeNodePort(service, port, (number) => claim(port, number)) ?? 0;
    if (port.nodePort !== 0) continue;
    fields[at]?.error("no node port is free: delete a NodePort or LoadBalancer Service");
    return { service: object, diagnostics };
  }
  if (service.spec?.type !== "LoadBalancer")
    return { service: withPorts(object, ports, undefined), diagnostics };

  const published = ports.filter((port, at) => {
    // A port that has become free stays unpublished, because publishing it would replace the replicas.
    const wasTaken =
      before.spec?.type === "LoadBalancer" && oldPorts.has(portId(port)) && !publishesOwnNumber(before, port);
    if (port.port === port.nodePort || (!wasTaken && claim(port, port.port))) return true;
    fields[at]
      ?.get("port")
      .note(`port ${port.port} is not available on the nodes: connect to the node port ${port.nodePort}`);
    return false;
  });
  return {
    service: withPorts(object, ports, published.map((port) => portId(port)).join() || "none"),
    diagnostics,
  };
}

function withPorts(
  object: KubernetesObject & ServiceObject,
  ports: ServicePort[],
  published: string | undefined,
): KubernetesObject {
  const { annotations: { [publishedAnnotation]: _outdated, ...annotations } = {}, ...metadata } =
    object.metadata;
  if (published !== undefined) annotations[publishedAnnotation] = published;
  return {
    ...object,
    metadata: Object.keys(annotations).length === 0 ? metadata : { ...metadata, annotations },
    spec: { ...object.spec, ports },
  };
}

/** Returns the annotation by which a Service, or a workload with a `hostPort`, makes its ports public or private. */
export function statedPublic(object: Field): Field<string> {
  return object.as<ServiceObject>().get("metadata").get("annotations").get(publicAnnotation);
}
