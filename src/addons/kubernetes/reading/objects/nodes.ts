/** The fleet's machines as Nodes. */
import { isIP } from "node:net";
import { machineHosts } from "../../../../model/fleet/websocket-address.ts";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { canonicalQuantity } from "../../../../kubernetes/schema/quantity.ts";
import type { NodeView } from "../../../../model/views.ts";
import { condition, uidOf } from "./metadata.ts";

function hostsOf({ addresses }: NodeView): readonly string[] {
  return machineHosts(addresses);
}

/** Returns the status of a LoadBalancer Service or an Ingress: an address of each live machine. */
export function loadBalancerStatus(nodes: readonly NodeView[]) {
  const hosts = nodes.filter(({ status }) => status === "alive").flatMap((node) => hostsOf(node).slice(0, 1));
  return {
    loadBalancer: {
      ingress: hosts.toSorted().map((host) => (isIP(host) ? { ip: host } : { hostname: host })),
    },
  };
}

export function nodeOf(node: NodeView): KubernetesObject {
  const { id, name, status, architecture, zone, taints = [] } = node;
  const labels = {
    ...node.labels,
    "kubernetes.io/hostname": name,
    "kubernetes.io/os": "linux",
    "kubernetes.io/arch": architecture,
    ...(zone !== undefined && { "topology.kubernetes.io/zone": zone }),
  };
  const capacity = {
    cpu: canonicalQuantity(`${node.capacity.cpuMillis}m`),
    memory: `${Math.floor(node.capacity.memoryBytes / 1024)}Ki`,
    ...(node.capacity.diskBytes !== undefined && {
      "ephemeral-storage": `${Math.floor(node.capacity.diskBytes / 1024)}Ki`,
    }),
  };
  const isReady = status === "alive";
  const cause = { reason: isReady ? "AgentReady" : "AgentNotReady", message: `the node is ${status}` };
  return {
    apiVersion: "v1",
    kind: "Node",
    metadata: { name, uid: uidOf(id), labels },
    spec: {
      ...(["cordoned", "draining", "leaving"].includes(node.condition ?? "") && { unschedulable: true }),
      taints: taints.map((key) => ({ key, effect: "NoSchedule" })),
    },
    status: {
      capacity,
      allocatable: capacity,
      conditions: [condition("Ready", isReady, isReady ? node.returnedMs : node.heardMs, cause)],
      addresses: [
        ...hostsOf(node).map((address) => ({ type: isIP(address) ? "InternalIP" : "InternalDNS", address })),
        { type: "Hostname", address: name },
      ],
      nodeInfo: {
        machineID: id,
        // The schema requires these fields, which Muster does not collect.
        ...{ bootID: "", systemUUID: "", kernelVersion: "", osImage: "", kubeProxyVersion: "" },
        architecture,
        operatingSystem: "linux",
        kubeletVersion: `v${node.version}`,
        containerRuntimeVersion: `muster://${node.version}`,
      },
    },
  };
}
