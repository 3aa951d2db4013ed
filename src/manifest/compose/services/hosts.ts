/** Translates `x-hosts` to the `hosts` field. A service without it gets its hosts from its Traefik labels. */
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { hostItemsOf, withHosts } from "../../../model/ingress/claims.ts";
import { isMap, itemOfText } from "../../../model/ingress/site-values.ts";
import { ingressProgram } from "../../../model/ingress/site.ts";
import { programName } from "../../../model/deployment/programs.ts";
import type { Project } from "../files/project.ts";
import { expectList } from "../files/expect.ts";
import { Report } from "../files/report.ts";
import { memberOf, textOf, type MapTree, type Tree } from "../files/tree.ts";
import { portsOf } from "../networks/port-lists.ts";
import { externalNetworksOf } from "../networks/shared-networks.ts";
import { isTraefik } from "../traefik/entry-points.ts";
import { hostsOfLabels, type ConvertedLabels } from "../traefik/routers.ts";
import type { DraftValue } from "./draft.ts";
import { writtenOf } from "./programs.ts";
import type { ServiceContext } from "./service-context.ts";

const middlewaresKey = "x-muster-entrypoint-middlewares";

/** Returns the hosts of each service. */
export function hostsOfServices(
  { project, namespace, report }: ServiceContext,
  aliases: ReadonlyMap<string, readonly DraftValue[]>,
): ConvertedLabels {
  const services = new Map(
    [...project.services].flatMap(([name, { value: tree }]) =>
      tree.kind === "map"
        ? [[name, { tree, ports: tcpPortsOf(tree), hasHosts: declaresHosts(tree) }] as const]
        : [],
    ),
  );
  const disabled = [...project.known].flatMap((name) =>
    services.has(name) ? [] : (memberOf(memberOf(project.tree, "services"), name) ?? []),
  );
  const converted = hostsOfLabels(
    services,
    disabled,
    { namespace, services: servicesByName(project, aliases), networks: externalNetworksOf(project) },
    report,
  );
  const hosts = new Map(converted.hosts);
  const [routed] = [...hosts.values()].flat();
  if (routed && !converted.knowsEntryPoints && textOf(memberOf(project.tree, middlewaresKey)) !== "none")
    report.refuse(
      routed.from.at,
      `Traefik's entrypoints may protect this router, but Muster cannot read their configuration: move any middlewares of the entrypoints to each router, then add the top-level line "${middlewaresKey}: none"`,
    );
  for (const [name, { tree, ports }] of services) {
    const items = expectList(memberOf(tree, "x-hosts"), "hosts", report, { orText: true });
    const lacking = ports.length > 1 ? items.find((item) => !hasTarget(item)) : undefined;
    if (lacking !== undefined)
      report.refuse(
        lacking.at,
        `${name} has the ports ${ports.join(", ")}: choose one, as in {host: NAME, port: ${ports[0] ?? ""}}`,
      );
    else if (items.length > 0)
      hosts.set(
        name,
        items.map((from) => ({ value: withPort(from, ports), from })),
      );
  }
  return { ...converted, hosts };
}

/** Omits Traefik, whose aliases are often the public names of other services. */
function servicesByName(
  { name: project, known, services }: Project,
  aliases: ReadonlyMap<string, readonly DraftValue[]>,
): ReadonlyMap<string, string> {
  const all = [...known].filter((service) => {
    const tree = services.get(service)?.value;
    return tree === undefined || !isTraefik(tree);
  });
  const named = (namesOf: (service: string) => readonly unknown[]) =>
    all.flatMap((service) =>
      namesOf(service).flatMap((name) =>
        typeof name === "string" ? [[name.toLowerCase(), service] as const] : [],
      ),
    );
  // A later entry wins.
  return new Map([
    ...named((service) => [`${project}-${service}-1`, `${project}_${service}_1`, `${project}_${service}`]),
    ...named((service) => (aliases.get(service) ?? []).map(({ value }) => value)),
    ...named((service) => [textOf(memberOf(services.get(service)?.value, "container_name"))]),
    ...named((service) => [service]),
  ]);
}

/** Gives each verifier without hosts an empty list of them, which admits the ingress. */
export function admittingIngress(specs: readonly DeploymentSpec[]): readonly DeploymentSpec[] {
  const verifiers = new Set(
    specs.flatMap((spec) =>
      hostItemsOf(spec).flatMap(({ auth = null }) => {
        const service = isMap(auth) ? String(auth["service"]) : undefined;
        return service?.includes("/") === false ? `${spec.namespace}/${service}` : (service ?? []);
      }),
    ),
  );
  return specs.map((spec) =>
    verifiers.has(deploymentName(spec)) && spec.programs?.[ingressProgram] === undefined
      ? withHosts(spec, [])
      : spec,
  );
}

export function declaresHosts(service: MapTree): boolean {
  const programs = memberOf(service, "x-programs");
  const names = programs?.kind === "map" ? [...programs.entries.keys()] : [];
  return service.entries.has("x-hosts") || names.map(programName).includes(ingressProgram);
}

/**
 * Returns the TCP ports in `ports` and `expose`. Errors are discarded here, because they are reported when
 * the service is translated.
 */
function tcpPortsOf(service: MapTree): readonly string[] {
  const tcpOf = (tree: Tree | undefined): readonly string[] =>
    portsOf(tree, new Report()).flatMap(({ value }) =>
      typeof value === "object" && Reflect.get(value, "protocol") === "tcp"
        ? [String(Reflect.get(value, "container"))]
        : [],
    );
  return [...new Set(["ports", "expose"].flatMap((key) => tcpOf(memberOf(service, key))))].filter((port) =>
    /^\d+$/.test(port),
  );
}

function hasTarget(item: Tree): boolean {
  return memberOf(item, "port") !== undefined || memberOf(item, "redirectTo") !== undefined;
}

/**
 * Adds the service's only port to an `x-hosts` item that names none. The port cannot be inferred later,
 * because the spec does not keep `expose`.
 */
function withPort(item: Tree, [port]: readonly string[]): DraftValue["value"] {
  const text = textOf(item);
  if (port === undefined || hasTarget(item) || (text === undefined && item.kind !== "map"))
    return writtenOf(item);
  return Object.assign({ port }, text === undefined ? writtenOf(item) : itemOfText(text.trim()));
}
