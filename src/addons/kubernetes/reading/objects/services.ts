/** The computed fields of a Service, and its Endpoints and EndpointSlices. */
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { mapAt } from "../../../../kubernetes/schema/json.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import type { NodeView } from "../../../../model/views.ts";
import { isBeingRemoved } from "../../../../model/problems/diagnosis.ts";
import { deploymentObjectsOf, type DeploymentState } from "./deployment-objects.ts";
import { ownedBy, referenceTo, uidOf } from "./metadata.ts";
import { loadBalancerStatus } from "./nodes.ts";

/** A Service's address differs between nodes, but clients wait for one. RFC 7600 reserves this dummy address. */
const placeholderAddress = "192.0.0.8";

export function serviceOf(service: KubernetesObject, nodes: readonly NodeView[]): KubernetesObject {
  const spec = mapAt(service, "spec");
  if (spec["type"] === "ExternalName") return { ...service, status: { loadBalancer: {} } };
  const clusterIP = spec["clusterIP"] || [spec["clusterIPs"]].flat()[0] || placeholderAddress;
  return {
    ...service,
    spec: {
      clusterIPs: [clusterIP],
      ipFamilies: ["IPv4"],
      ipFamilyPolicy: "SingleStack",
      ...spec,
      clusterIP,
    },
    status: spec["type"] === "LoadBalancer" ? loadBalancerStatus(nodes) : { loadBalancer: {} },
  };
}

/** Returns the replicas behind each alias. The aliases, not the selectors, decide where connections go. */
function backendsOf(deployments: readonly DeploymentState[]) {
  const backends = deployments.flatMap((state) =>
    (state.view.spec.aliasMaps ?? []).map(({ name, ports = [], unready = false }) => ({
      name,
      ports: ports.map(({ name, target, protocol }) => ({
        name,
        port: target,
        protocol: protocol.toUpperCase(),
      })),
      members: deploymentObjectsOf(state).pods.flatMap(({ object, instance }) => {
        if (instance?.ipv4 === undefined || isBeingRemoved(instance) || instance.phase === "broken")
          return [];
        const { hostname, subdomain } = mapAt(object, "spec");
        const address = {
          ip: instance.ipv4,
          ...(subdomain === name && { hostname }),
          nodeName: instance.nodeName,
          targetRef: referenceTo(object),
        };
        return [{ address, ready: instance.ready || unready, serving: instance.ready }];
      }),
    })),
  );
  return Map.groupBy(backends, ({ name }) => name);
}

/** Returns a function that finds the nodes with a replica of a Service. */
export function backendNodes(
  deployments: readonly DeploymentState[],
  nodes: readonly NodeView[],
): (service: string) => readonly NodeView[] {
  const backends = backendsOf(deployments);
  return (service) => {
    const members = backends.get(service)?.flatMap((backend) => backend.members);
    const names = new Set(members?.map(({ address }) => address.nodeName));
    return nodes.filter(({ name }) => names.has(name));
  };
}

/** Returns each Service's Endpoints, and an EndpointSlice for each of its sets of target ports. */
export function endpointsOf(
  services: readonly KubernetesObject[],
  deployments: readonly DeploymentState[],
): readonly KubernetesObject[] {
  const backends = backendsOf(deployments);
  return services.flatMap((service) => {
    if (mapAt(service, "spec")["type"] === "ExternalName") return [];
    const { namespace, name, uid, labels, creationTimestamp } = service.metadata;
    const metadata = omitUndefined({ namespace, name, uid: uidOf(uid), labels, creationTimestamp });
    const groups = [
      ...Map.groupBy(backends.get(name) ?? [], ({ ports }) => JSON.stringify(ports)).values(),
    ].map((same) => ({
      ports: same[0]?.ports,
      members: same.flatMap(({ members }) => members),
    }));
    const subsets = groups
      .filter(({ members }) => members.length > 0)
      .map(({ ports, members }) => ({
        ports,
        addresses: members.filter(({ ready }) => ready).map(({ address }) => address),
        notReadyAddresses: members.filter(({ ready }) => !ready).map(({ address }) => address),
      }));
    const slices = groups.map(({ ports, members }) => ({
      apiVersion: "discovery.k8s.io/v1",
      kind: "EndpointSlice",
      metadata: {
        ...metadata,
        name: `${name}-${uidOf(ports).slice(0, 5)}`,
        uid: uidOf(uid, ports),
        labels: { ...labels, "kubernetes.io/service-name": name },
        ownerReferences: ownedBy(service),
      },
      addressType: "IPv4",
      // `kubectl describe` dereferences a port's name.
      ports: ports?.map((port) => ({ ...port, name: port.name ?? "" })),
      endpoints: members.map(({ address: { ip, ...rest }, ready, serving }) => ({
        addresses: [ip],
        conditions: { ready, serving, terminating: false },
        ...rest,
      })),
    }));
    return [{ apiVersion: "v1", kind: "Endpoints", metadata, subsets }, ...slices];
  });
}
