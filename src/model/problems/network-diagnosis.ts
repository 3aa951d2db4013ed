/** Diagnoses the problems of a deployment that the nodes' network status reveals. */
import { anyPort, type PortSpec } from "../deployment/spec.ts";
import { absentPlaces, placeOf } from "../network/host-port.ts";
import type { NetworkView, NodeNetworkView } from "../network/network-views.ts";
import type { WatchedDeployment } from "../watch/stream.ts";
import type { Outline } from "./template-outline.ts";
import type { DeploymentProblem } from "./deployment-problem.ts";

export function networkProblems(
  {
    namespace,
    name,
    ports,
    outline,
    replicas,
  }: Pick<WatchedDeployment, "namespace" | "name" | "ports" | "outline" | "replicas">,
  { nodes }: NetworkView,
): readonly DeploymentProblem[] {
  const helps = [{ kind: "look-at-network" }] as const;
  const taken = nodes.flatMap(({ nodeName, heldPorts }) =>
    heldPorts
      .filter((one) => one.namespace === namespace && one.name === name)
      .map(({ namespace: _namespace, name: _name, ...port }): DeploymentProblem => ({
        kind: "port-taken",
        nodeName,
        ...port,
        needs: "person",
        helps,
      })),
  );
  const nowhere = absentPlaces(ports.map(placeOf), nodes).map(
    ({ port, protocol, address }): DeploymentProblem => ({
      kind: "port-nowhere",
      port,
      protocol,
      address,
      needs: "attention",
      helps,
    }),
  );
  const holders = new Map(
    replicas.filter(({ ready }) => ready).map(({ node, nodeName }) => [node, nodeName]),
  );
  const cut = [...holders].flatMap(([holder, nodeName]) => {
    const from = nodes.filter(({ silent = [] }) => silent.some(({ node }) => node === holder));
    const symptom = { kind: "cut-off", nodeName, from: from.map((one) => one.nodeName) } as const;
    return from.length === 0 ? [] : ({ ...symptom, needs: "attention", helps } as const);
  });
  const hosts = new Set(replicas.filter(({ phase }) => phase === "running").map(({ nodeName }) => nodeName));
  return [...cut, ...taken, ...nowhere, ...firewallProblems(ports, outline, nodes, hosts)];
}

/**
 * Reports firewalls that block the deployment's traffic. `hosts` are the names of the nodes that run the
 * deployment's replicas.
 */
export function firewallProblems(
  ports: readonly PortSpec[],
  { networkMode }: Pick<Outline, "networkMode">,
  nodes: readonly NodeNetworkView[],
  hosts: ReadonlySet<string>,
): readonly DeploymentProblem[] {
  return nodes.flatMap(({ nodeName, firewall = [], addresses = [] }) => {
    const isHost = hosts.has(nodeName);
    // With host networking, traffic reaches a local replica without being forwarded, so the firewall's
    // forward chains do not affect that traffic.
    const isRequested =
      !(isHost && networkMode === "host") &&
      ports.some(
        ({ published, local, address }) =>
          published !== undefined &&
          local !== true &&
          (published !== anyPort || isHost) &&
          (address === undefined || addresses.includes(address)),
      );
    const stoppingIn = firewall.filter(({ stopsIn }) => stopsIn && isRequested);
    const stoppingOut = firewall.filter(({ stopsOut }) => stopsOut && isHost && networkMode === undefined);
    const chains = [...new Set([...stoppingIn, ...stoppingOut].map(({ chain }) => chain))];
    if (chains.length === 0) return [];
    const stops = { stopsIn: stoppingIn.length > 0, stopsOut: stoppingOut.length > 0 };
    return {
      kind: "firewall",
      nodeName,
      chains,
      ...stops,
      needs: "attention",
      helps: [{ kind: "run-doctor", nodeName }],
    };
  });
}
