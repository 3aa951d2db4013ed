/** Host ports that an alias publishes. They are outside the template, and the alias's deployments share them. */
import type { DeploymentSpec, PortSpec } from "../deployment/spec.ts";
import { portsOf } from "../deployment/template.ts";
import type { HostPort } from "./host-port.ts";
import type { Reach } from "./reach.ts";

type Aliased = Pick<Reach, "aliasMaps"> & { readonly namespace: string };

/** Returns the template's ports, followed by the ports that the aliases publish. */
export function allPortsOf({
  template,
  aliasMaps = [],
}: Pick<DeploymentSpec, "template" | "aliasMaps">): readonly PortSpec[] {
  const ofAliases = aliasMaps
    .flatMap(({ ports = [] }) => ports)
    .flatMap(({ target, protocol, published = [] }) =>
      published.map((one) => ({ container: target, published: one, protocol })),
    );
  return [...portsOf(template), ...ofAliases];
}

/** Returns the alias and its port to which a host port leads. */
export function aliasBehind(
  { aliasMaps = [] }: Aliased,
  place: HostPort,
): { readonly name: string; readonly port: number } | undefined {
  for (const { name, ports = [] } of aliasMaps)
    for (const { port, protocol, published } of ports)
      if (protocol === place.protocol && published?.includes(place.port) === true) return { name, port };
  return undefined;
}

/** Returns whether one of two deployments publishes the host port for an alias that both have. */
export function sharePort(one: Aliased, other: Aliased, place: HostPort): boolean {
  const alias = aliasBehind(one, place) ?? aliasBehind(other, place);
  return (
    one.namespace === other.namespace &&
    [one, other].every(({ aliasMaps = [] }) => aliasMaps.some(({ name }) => name === alias?.name))
  );
}
