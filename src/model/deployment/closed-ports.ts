/** Finds containers that count as ready although their ports are closed. */
import { isCause } from "../causes/parse.ts";
import type { DeploymentView } from "../views.ts";
import type { PortSpec } from "./spec.ts";

/** Returns the TCP ports of which a program should open one: the published ones, or else all. */
export function expectedPorts(ports: readonly PortSpec[]): readonly number[] {
  const tcp = ports.filter(({ protocol }) => protocol === "tcp");
  const published = tcp.filter((one) => one.published !== undefined);
  return [...new Set((published.length > 0 ? published : tcp).map(({ container }) => container))];
}

/** Returns the status message of such a container. The node clears the message once a port opens. */
export function closedPortsWarning({ replicas }: Pick<DeploymentView, "replicas">): string | undefined {
  return replicas
    .flatMap(({ phase, containers }) => (phase === "running" ? containers : []))
    .find(({ ready, message }) => ready && isCause(message, "ready-without-port", "not-listening"))?.message;
}
