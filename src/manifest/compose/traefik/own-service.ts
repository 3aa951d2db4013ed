/**
 * Handles a project's own Traefik service. Traefik finds its routes through the Docker socket, which shows none
 * of Muster's containers. The service would route nothing, and would take the ports of the ingress.
 */
import { labelOf } from "../../../model/deployment/dns-label.ts";
import { memberOf, textOf, type Tree } from "../files/tree.ts";
import type { ServiceContext } from "../services/service-context.ts";
import { isDockerSocket } from "../volumes/bind-sources.ts";
import { isTraefik, settingsOf } from "./entry-points.ts";
import type { ConvertedLabels } from "./routers.ts";

/**
 * Returns the Traefik services to leave out, and reports an error for each one whose routes would be lost. A
 * service that is deployed already stays, because its file must keep its meaning.
 */
export function skippedTraefiks(context: ServiceContext, { leftOut }: ConvertedLabels): ReadonlySet<string> {
  const { project, namespace, report, isDeployed } = context;
  const skipped = new Set<string>();
  const others = [...project.services].flatMap(([name, { value }]) => (isTraefik(value) ? [] : name));
  const lost = others.flatMap((service) => {
    const reason = leftOut.get(service);
    return reason === undefined ? [] : { service, ...reason };
  });
  for (const [name, { key, value }] of project.services) {
    if (value.kind !== "map" || !isTraefik(value) || !sourcesOf(value).some(isDockerSocket)) continue;
    const useless = `${name} cannot find Muster's containers through the Docker socket`;
    if ([...settingsOf(value).keys()].some((one) => one.includes(".http.middlewares")))
      report.note(
        key,
        `the flags of ${name} may protect every router: add the middlewares of its entrypoints to each router before you remove ${name}`,
      );
    if (isDeployed({ namespace, name: labelOf(name) })) {
      report.note(
        key,
        `${useless}: to free its ports for muster add ingress, remove it from the file and apply with --prune`,
      );
      continue;
    }
    skipped.add(name);
    const hasFile = [...settingsOf(value).keys()].some((one) => one.startsWith("providers.file"));
    const keep = "to run Traefik with a file provider, remove the mount of the socket";
    if (others.length === 0)
      report.refuse(
        key,
        `${useless}: use muster add ingress instead, which converts the labels of each project; ${keep}`,
      );
    else if (hasFile)
      report.refuse(
        key,
        `${useless}, and the routes of its file provider are not converted: move them to x-hosts and remove ${name}; ${keep}`,
      );
    else if (lost.length > 0) {
      report.refuse(
        key,
        `${useless}, and the ingress cannot take over all routers: fix those below, or remove ${name} to deploy without them; ${keep}`,
      );
      for (const { service, from, message } of lost) {
        const isServed = isDeployed({ namespace, name: labelOf(service) });
        report.refuse(
          from.at,
          isServed ? `${message}. Until then, the deployed ${service} keeps its earlier hosts` : message,
        );
      }
    } else
      report.note(
        key,
        `${name} is skipped, because Traefik cannot find Muster's containers: the labels of the other services become their hosts, which muster add ingress serves; ${keep}`,
      );
  }
  return skipped;
}

/** Returns the paths in a service's `volumes`. */
function sourcesOf(service: Tree): readonly string[] {
  const list = memberOf(service, "volumes");
  return (list?.kind === "list" ? list.items : [list]).flatMap(
    (item) => textOf(memberOf(item, "source")) ?? textOf(item)?.split(":")[0] ?? [],
  );
}
