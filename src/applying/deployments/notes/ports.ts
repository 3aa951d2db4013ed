/**
 * Warnings about valid but unreachable published ports: no node has their address, or a firewall drops their
 * traffic.
 */
import { absentPlaces, placeOf, type HostPort } from "../../../model/network/host-port.ts";
import type { NetworkView } from "../../../model/network/network-views.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { firewallProblems } from "../../../model/problems/network-diagnosis.ts";
import { fleetNetworkView, isPublished } from "../../../client/queries/diagnosis-context.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { Note } from "../../note.ts";
import { allPortsOf } from "../../../model/network/published-aliases.ts";

type Publisher = Pick<DeploymentSpec, "namespace" | "name" | "template">;

/** Returns the network state of all nodes, or undefined if no spec publishes a port. */
export async function networkFor(
  client: MusterClient,
  specs: readonly Publisher[],
): Promise<NetworkView | undefined> {
  if (!specs.some(isPublished)) return undefined;
  return fleetNetworkView(client, { isNeeded: specs.some((spec) => addressBoundPortsOf(spec).length > 0) });
}

export function portNotes(spec: Publisher, network: NetworkView | undefined): readonly Note[] {
  if (network === undefined) return [];
  const walls = firewallProblems(allPortsOf(spec), spec.template, network.nodes, new Set());
  return [
    ...absentPlaces(addressBoundPortsOf(spec), network.nodes).map((place): Note => ({
      kind: "port-nowhere",
      place,
    })),
    ...walls.map((problem): Note => ({ kind: "firewall", problem })),
  ];
}

function addressBoundPortsOf({ template }: Publisher): readonly HostPort[] {
  return portsOf(template)
    .map(placeOf)
    .filter(({ address }) => address !== undefined);
}
