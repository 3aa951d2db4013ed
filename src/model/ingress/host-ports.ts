/** The container ports behind a spec's ingress hosts. Cores use this file, because the site parser needs `URL`. */
import type { Json } from "../deployment/programs.ts";
import type { DeploymentSpec } from "../deployment/spec.ts";
import { portsOf } from "../deployment/template.ts";

/** The ingress's key in `programs`. */
export const ingressProgram = "muster/entrance";

type Item = { readonly [field: string]: Json };

const isList = (value: Json | undefined): value is readonly Json[] => Array.isArray(value);
const fieldsOf = (item: Json): Item => (typeof item === "object" && !isList(item) ? (item ?? {}) : {});

/** Returns each host's `port`, or else the deployment's only TCP port. The name identifies the host's route. */
export function hostPortsOf({
  programs,
  template,
}: DeploymentSpec): readonly { readonly name: string; readonly port: number }[] {
  const items = programs?.[ingressProgram];
  const tcp = new Set(portsOf(template).flatMap((one) => (one.protocol === "tcp" ? one.container : [])));
  return (isList(items) ? items : []).flatMap((item) => {
    const { host = item, path, listen, redirectTo, port: given } = fieldsOf(item);
    const port = Number(given ?? (tcp.size === 1 ? [...tcp][0] : 0));
    const isRouted = redirectTo === undefined && Number.isInteger(port) && port > 0 && port <= 65_535;
    return isRouted ? { name: JSON.stringify([host, path, listen]), port } : [];
  });
}

/** Returns the spec with each host's `port` replaced by its entry in `numbers`, if there is one. */
export function withHostPorts(spec: DeploymentSpec, numbers: ReadonlyMap<number, number>): DeploymentSpec {
  const items = spec.programs?.[ingressProgram];
  if (!isList(items)) return spec;
  const hosts = items.map((item) => {
    const port = numbers.get(Number(fieldsOf(item)["port"]));
    return port === undefined ? item : { ...fieldsOf(item), port };
  });
  return { ...spec, programs: { ...spec.programs, [ingressProgram]: hosts } };
}
