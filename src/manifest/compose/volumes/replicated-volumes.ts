/** The rule that the named volumes of a service with `x-muster-copies: 2` belong to that service alone. */
import { labelOf } from "../../../model/deployment/dns-label.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { allVolumeMountsOf, dataVolumesOf } from "../../../model/deployment/template.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, type Tree } from "../files/tree.ts";

export function hasCopies(service: Tree): boolean {
  return textOf(memberOf(service, "x-muster-copies")) === "2";
}

/** Refuses a service that mounts another one's replicated volume, because it would get a separate, empty volume. */
export function checkReplicatedVolumes(
  specs: readonly DeploymentSpec[],
  project: Project,
  report: Report,
): void {
  const replicated = specs.filter(({ template }) => template.copies !== undefined);
  for (const [service, { key, value }] of project.services) {
    const spec = specs.find(({ name }) => name === labelOf(service));
    for (const volume of spec === undefined ? [] : namedVolumesOf(spec)) {
      const owner = replicated.find((one) => namedVolumesOf(one).has(volume));
      if (owner !== undefined && owner !== spec)
        report.refuse(
          memberOf(value, "volumes")?.at ?? key,
          `${service} cannot mount the volume ${volume}: ${owner.name} has x-muster-copies, and shares its volumes only with jobs; give ${service} its own volume, or remove x-muster-copies`,
        );
    }
  }
}

/** Leaves out anonymous volumes, which are per replica. */
function namedVolumesOf({ template }: DeploymentSpec): ReadonlySet<string> {
  const own = template.copies === undefined ? [] : dataVolumesOf(template);
  const named = allVolumeMountsOf(template).filter(
    ({ volume, shared, perReplica }) => shared === true || (own.includes(volume) && perReplica !== true),
  );
  return new Set(named.map(({ volume }) => volume));
}
