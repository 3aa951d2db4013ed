/** The container ports behind a spec's ingress hosts. Log entries use this file, because the site parser may change. */
import type { Json } from "../deployment/programs.ts";
import type { DeploymentSpec } from "../deployment/spec.ts";
import { portsOf } from "../deployment/template.ts";

/** The ingress's key in `programs`. */
export const ingressProgram = "muster/entrance";

type Item = { readonly [field: string]: Json };

const isList = (value: Json | undefined): value is readonly Json[] => Array.isArray(value);
const fieldsOf = (item: Json): Item => (typeof item === "object" && !isList(item) ? (item ?? {}) : {});

interface HostPort {
  /** Identifies the host's route. */
  readonly name: string;
  readonly port: number;
}

/** Returns the host's `port`, or else the deployment's only TCP port, or else 0. */
function routeOf(item: Json, { template }: DeploymentSpec): HostPort {
  const tcp = new Set(portsOf(template).flatMap((one) => (one.protocol === "tcp" ? one.container : [])));
  const { host = item, path, listen, redirectTo, port = tcp.size === 1 ? [...tcp][0] : 0 } = fieldsOf(item);
  return { name: JSON.stringify([host, path, listen]), port: redirectTo === undefined ? Number(port) : 0 };
}

export function hostPortsOf(spec: DeploymentSpec): readonly HostPort[] {
  const items = spec.programs?.[ingressProgram];
  return (isList(items) ? items : [])
    .map((item) => routeOf(item, spec))
    .filter(({ port }) => Number.isInteger(port) && port > 0 && port <= 65_535);
}

/** Returns the spec with each host leading to the port that `portOf` returns for it. */
export function withHostPorts(spec: DeploymentSpec, portOf: (host: HostPort) => number): DeploymentSpec {
  const items = spec.programs?.[ingressProgram];
  if (!isList(items)) return spec;
  const hosts = items.map((item) => {
    const route = routeOf(item, spec);
    const port = portOf(route);
    if (Object.is(port, route.port) || fieldsOf(item)["redirectTo"] !== undefined) return item;
    return { ...(typeof item === "string" ? { host: item } : fieldsOf(item)), port };
  });
  return { ...spec, programs: { ...spec.programs, [ingressProgram]: hosts } };
}
