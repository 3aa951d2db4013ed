/**
 * Rejects a port that two services publish. A published port is open on every node, so the second service
 * could never be scheduled.
 */
import { portsConflict, placeOf, formatHostPort, type HostPort } from "../../../model/network/host-port.ts";
import { anyPort, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { memberOf } from "../files/tree.ts";

export function checkPublished(
  specs: ReadonlyMap<string, DeploymentSpec>,
  { services }: Project,
  report: Report,
): void {
  const taken: { readonly service: string; readonly place: HostPort }[] = [];
  for (const [service, { replicas, template }] of specs) {
    const own = portsOf(template)
      .filter(({ published }) => replicas > 0 && published !== undefined && published !== anyPort)
      .map(placeOf);
    for (const place of own) {
      const other = taken.find((one) => portsConflict(one.place, place));
      const ports = memberOf(services.get(service)?.value, "ports");
      if (other === undefined || ports === undefined) continue;
      const isInherited = ports.kind === "list" && ports.items.some(({ at }) => at.path[1] !== service);
      const next = isInherited
        ? `${service} inherits ports through extends, so write ports: !override [...]`
        : "publish another one";
      report.refuse(
        ports.at,
        `port ${formatHostPort(place)} is published by ${other.service} already: ${next}`,
      );
    }
    taken.push(...own.map((place) => ({ service, place })));
  }
}
