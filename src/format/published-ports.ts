import { anyPort, type PortSpec } from "../model/deployment/spec.ts";
import type { ReplicaView } from "../model/views.ts";
import { placeOf, formatHostPort } from "../model/network/host-port.ts";

/**
 * Formats a deployment's published ports. A fixed port is open on every node. An automatic port is chosen
 * separately by each replica's node.
 */
export function formatPublishedPorts(
  ports: readonly PortSpec[],
  replicas: readonly ReplicaView[],
): readonly string[] {
  const published = ports.filter((port) => port.published !== undefined);
  const chosen = replicas.flatMap(({ chosenPorts = [] }) => chosenPorts);
  const shown = chosen.length === 0 ? published : published.filter((port) => port.published !== anyPort);
  return [...new Set([...shown, ...chosen].map(formatPublishedPort))];
}

/** Formats one published port: `8080`, `53/udp`, `127.0.0.1:8080`. */
function formatPublishedPort(port: PortSpec): string {
  if (port.published === anyPort) return "auto";
  return `${port.local === true ? "127.0.0.1:" : ""}${formatHostPort(placeOf(port)).replace(/\/tcp$/, "")}`;
}
