import { anyPort, type PortSpec } from "../model/deployment/spec.ts";
import type { Exposure } from "../model/network/reach.ts";
import type { DeploymentView, ReplicaView } from "../model/views.ts";
import { placeOf, formatHostPort } from "../model/network/host-port.ts";
import { admitsEveryone, exposureOf, exposuresOf } from "../model/network/exposure.ts";
import { joinPortRanges } from "../model/network/port-advice.ts";

/**
 * Formats a deployment's published ports. A fixed port is open on every node. An automatic port is chosen
 * separately by each replica's node.
 */
export function formatPublishedPorts(
  { ports, exposure }: { readonly ports: readonly PortSpec[]; readonly exposure?: Exposure | undefined },
  replicas: readonly ReplicaView[],
): readonly string[] {
  const chosen = replicas.flatMap(({ chosenPorts = [] }) => chosenPorts);
  const texts = ports.flatMap((port) => {
    if (port.published === undefined) return [];
    const same = chosen.filter((one) => one.container === port.container && one.protocol === port.protocol);
    const clients = port.local === true ? "" : ` (${formatClients(port, exposure)})`;
    const shown = port.published === anyPort && same.length > 0 ? same : [port];
    return shown.map((one) => `${formatPublishedPort(one)}${clients}`);
  });
  return joinPortRanges(texts);
}

export function formatClients(port: PortSpec, exposure: Exposure | undefined): string {
  return admitsEveryone(port, exposure) ? "public" : exposureOf(port, exposure);
}

/** Returns the field of a deployment's JSON that has the clients of each port, with the defaults filled in. */
export function exposureField({ spec }: DeploymentView): { readonly exposure?: Record<string, string> } {
  const all = exposuresOf(spec);
  return all.size === 0 ? {} : { exposure: Object.fromEntries(all) };
}

/** Formats one published port: `8080`, `53/udp`, `127.0.0.1:8080`. */
function formatPublishedPort(port: PortSpec): string {
  if (port.published === anyPort) return "auto";
  return `${port.local === true ? "127.0.0.1:" : ""}${formatHostPort(placeOf(port)).replace(/\/tcp$/, "")}`;
}
