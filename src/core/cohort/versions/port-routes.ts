/** The routes by which clients reach a container port: published ports, the ports of aliases, and ingress hosts. */
import { anyPort, type DeploymentSpec, type ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { hostPortsOf } from "../../../model/ingress/host-ports.ts";
import type { Draft } from "../log/draft.ts";
import type { CohortState, PortRoute } from "../state.ts";

function publishedRoutes(template: ReplicaTemplate): readonly PortRoute[] {
  return portsOf(template).flatMap(({ container: port, published, protocol, local, address }) => {
    const name = [published === anyPort ? `any ${port}` : published, local, address].join();
    return published === undefined ? [] : { name, port, protocol };
  });
}

function namedRoutes(spec: DeploymentSpec): readonly PortRoute[] {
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
