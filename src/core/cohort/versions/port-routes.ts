/** The routes by which clients reach a container port: published ports, the ports of aliases, and ingress hosts. */
import { anyPort, type DeploymentSpec, type ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { hostPortsOf, withHostPorts } from "../../../model/ingress/host-ports.ts";
import type { FormerVersion } from "./versions.ts";
import type { Draft } from "../log/draft.ts";
import type { CohortState, PortRoute } from "../state.ts";
import { withStricterExposure } from "../../../model/network/exposure.ts";

function publishedRoutes(template: ReplicaTemplate): readonly PortRoute[] {
  return portsOf(template).flatMap(({ container: port, published, protocol, local, address }) => {
    const name = [published === anyPort ? `any ${port}` : published, local, address].join();
    return published === undefined ? [] : { name, port, protocol };
  });
}

export function namedRoutes(spec: DeploymentSpec): readonly PortRoute[] {
  const aliases = (spec.aliasMaps ?? []).flatMap(({ name, ports = [] }) =>
    ports.map(({ port, target, protocol }) => ({ name: `${name}:${port}`, port: target, protocol })),
  );
  return [...aliases, ...hostPortsOf(spec).map((one) => ({ ...one, protocol: "tcp" }) as const)];
}

/** Returns the desired version's routes, each with the port to which it led in an earlier version, if it existed. */
export function routesSince(
  { spec, openPorts }: CohortState,
  { templateHash, template }: { readonly templateHash: string; readonly template: ReplicaTemplate },
): readonly (PortRoute & { readonly oldPort: number | undefined })[] {
  const { routes = [] } = openPorts?.find((one) => one.templateHash === templateHash) ?? {};
  const old = [...publishedRoutes(template), ...routes];
  return [...publishedRoutes(spec.template), ...namedRoutes(spec)].map((route) => ({
    ...route,
    oldPort: old.find(({ name, protocol }) => name === route.name && protocol === route.protocol)?.port,
  }));
}

/**
 * Stores the routes that the outgoing version's template lacks. This needs no entry flag, because only entries of
 * protocol 7 create `openPorts`.
 */
export function keepRoutes(draft: Draft): void {
  draft.openPorts = draft.openPorts?.map((one) =>
    one.templateHash === draft.templateHash ? { ...one, routes: namedRoutes(draft.spec) } : one,
  );
}

/** Returns the spec with each alias port and host leading to the port that `portOf` returns for it. */
export function withRoutePorts(spec: DeploymentSpec, portOf: (route: PortRoute) => number): DeploymentSpec {
  const aliasMaps = spec.aliasMaps?.map((alias) => {
    const ports = alias.ports?.map((one) => ({
      ...one,
      target: portOf({ name: `${alias.name}:${one.port}`, port: one.target, protocol: one.protocol }),
    }));
    return { ...alias, ...(ports && { ports }) };
  });
  return {
    ...withHostPorts(spec, (host) => portOf({ ...host, protocol: "tcp" })),
    ...(aliasMaps && { aliasMaps }),
  };
}

/**
 * Returns the spec with the ports to which its aliases and hosts led in a version that is being restored. A port that
 * has been corrected since then stays, and a port that is private now or was then is private. Like `keepRoutes`, this needs no entry flag.
 */
export function withFormerRoutes(
  draft: Draft,
  restored: DeploymentSpec,
  former: FormerVersion,
): DeploymentSpec {
  const spec = withStricterExposure(restored, draft.spec, former);
  const { routes, ports = [] } =
    draft.openPorts?.find((one) => one.templateHash === former.templateHash) ?? {};
  if (routes === undefined) return spec;
  return withRoutePorts(spec, ({ name, port, protocol }) => {
    const old = routes.find((one) => one.name === name && one.protocol === protocol)?.port ?? port;
    return protocol === "tcp" && ports.includes(port) && !ports.includes(old) ? port : old;
  });
}
