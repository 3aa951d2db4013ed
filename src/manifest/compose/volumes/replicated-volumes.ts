/** Checks the mounts of replicated volumes. The volumes of a service with `x-muster-copies: 2` belong to it alone. */
import { labelOf } from "../../../model/deployment/dns-label.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import {
  localVolumeMountsOf,
  allVolumeMountsOf,
  dataVolumesOf,
  type VolumeMount,
} from "../../../model/deployment/template.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, type Tree } from "../files/tree.ts";
import { heldVolumesOf, asGuest, guestConflict } from "../../../model/storage/guest.ts";
import type { CopiesWording } from "../../../model/storage/copies-conflicts.ts";
import { heldVolumeOf } from "../../../model/storage/volume-holder.ts";
import { withHeldVolumes } from "../../../model/storage/held-mounts.ts";

const moveKey = "move x-muster-copies to the volume in the top-level volumes";

export const composeCopiesWording: CopiesWording = {
  key: "x-muster-copies",
  job: "x-muster-job or x-muster-schedule",
  everywhere: "deploy.mode: global",
  severalReplicas: moveKey,
  shared: moveKey,
};

export function hasCopies(service: Tree): boolean {
  return textOf(memberOf(service, "x-muster-copies")) === "2";
}

export function replicatingServiceOf(
  volume: string,
  specs: readonly DeploymentSpec[],
): DeploymentSpec | undefined {
  return specs.find((spec) => spec.template.copies !== undefined && namedVolumesOf(spec).has(volume));
}

/** Makes each job a guest of the service whose replicated volumes it mounts. */
export function withGuests(specs: readonly DeploymentSpec[]): readonly DeploymentSpec[] {
  const ownerOf = ({ volume, shared }: VolumeMount): string | undefined =>
    shared && replicatingServiceOf(volume, specs)?.name;
  return specs.map((spec) =>
    spec.job === undefined ? spec : { ...spec, template: asGuest(spec.template, ownerOf) },
  );
}

/** Returns a reason if the job needs the running owner of a volume, and that owner waits for the job. */
function deadlockOf(job: DeploymentSpec, specs: readonly DeploymentSpec[]): string | undefined {
  const { from, volume } = allVolumeMountsOf(job.template).find((mount) => mount.from !== undefined) ?? {};
  const awaited = new Set(specs.filter(({ name }) => name === from));
  for (const { after = {} } of awaited)
    for (const spec of specs) if (deploymentName(spec) in after) awaited.add(spec);
  return awaited.has(job)
    ? `can mount the volume ${volume} only while ${from} runs, but ${from} depends on ${job.name}; do this work in the command of ${from}`
    : undefined;
}

/** Like `guestConflict`, with Compose's remedy for a local volume beside a shared replicated one. */
function mountConflict(spec: DeploymentSpec): string | undefined {
  const [held] = heldVolumesOf(spec.template);
  const [local] = localVolumeMountsOf(spec.template);
  if (held === undefined || local === undefined) return guestConflict(spec);
  return `cannot mount the replicated volume ${held}: its volume at ${local.target} would stay behind when ${held} changes machines; mount a named volume with x-muster-copies: 2 there, or a tmpfs`;
}

/** Refuses a service that mounts another one's replicated volume, because it would get a separate, empty volume. */
export function checkReplicatedVolumes(
  specs: readonly DeploymentSpec[],
  holders: readonly DeploymentSpec[],
  project: Project,
  report: Report,
): void {
  const held = new Set(holders.flatMap((spec) => (spec.template.copies && heldVolumeOf(spec)) ?? []));
  for (const [service, { key, value }] of project.services) {
    const spec = specs.find(({ name }) => name === labelOf(service));
    const at = memberOf(value, "volumes")?.at ?? key;
    const conflict = spec && (mountConflict(withHeldVolumes(spec, held)) ?? deadlockOf(spec, specs));
    if (conflict !== undefined) report.refuse(at, `${service} ${conflict}`);
    for (const volume of spec === undefined ? [] : namedVolumesOf(spec)) {
      const owner = replicatingServiceOf(volume, specs);
      if (owner !== undefined && owner !== spec)
        report.refuse(
          at,
          `${service} cannot mount the volume ${volume}: ${owner.name} has x-muster-copies, and shares its volumes only with jobs; give ${service} its own volume, or ${moveKey}`,
        );
    }
  }
}

/** Returns the service's named volumes. Anonymous volumes belong to one replica, and are omitted. */
function namedVolumesOf({ template }: DeploymentSpec): ReadonlySet<string> {
  const own = template.copies === undefined ? [] : dataVolumesOf(template);
  const named = allVolumeMountsOf(template).filter(
    ({ volume, shared, perReplica }) => shared === true || (own.includes(volume) && perReplica !== true),
  );
  return new Set(named.map(({ volume }) => volume));
}
