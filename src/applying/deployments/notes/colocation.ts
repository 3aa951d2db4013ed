/**
 * Builds the notes that tell the user which deployments must share a node. A shared volume lives on one node,
 * so all deployments that are linked by shared volumes must run there.
 */
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { sharedVolumesOf } from "../../../model/deployment/template.ts";
import type { Note } from "../../note.ts";
import type { ExistingSpecs } from "../existing-specs.ts";
import type { Key } from "../../declared.ts";

/**
 * Returns notes by deployment name. Each group of co-located deployments is reported once, under the one that
 * comes first in `specs`, and only if the apply changes the group.
 */
export function colocationNotes(
  specs: readonly DeploymentSpec[],
  existing: ExistingSpecs,
  toPrune: readonly Key[],
): ReadonlyMap<string, readonly Note[]> {
  const applied = new Set([...specs, ...toPrune].map(deploymentName));
  const others = [...existing.values()].filter((spec) => !applied.has(deploymentName(spec)));
  const running = [...specs, ...others].filter(
    ({ replicas, template, holder }) => replicas > 0 && holder === undefined && template.oneOff === undefined,
  );
  const mounts = running.flatMap((spec) => sharedVolumesOf(spec).map((volume) => ({ spec, volume })));
  const byVolume = Map.groupBy(mounts, ({ volume }) => volume);
  const reported = new Set<DeploymentSpec>();
  const notes = new Map<string, readonly Note[]>();
  for (const first of specs.filter(({ holder }) => holder === undefined)) {
    if (reported.has(first) || first.replicas === 0 || sharedVolumesOf(first).length === 0) continue;
    const members = new Set([first]);
    const binding = new Set<string>();
    // Iterating over a Set also visits the entries added during the loop.
    for (const member of members) {
      reported.add(member);
      for (const volume of sharedVolumesOf(member)) {
        const sharers = byVolume.get(volume) ?? [];
        if (sharers.length > 1) binding.add(volume);
        for (const { spec } of sharers) members.add(spec);
      }
    }
    const note = noteOf(first, [...members], members.size > 1 ? [...binding] : sharedVolumesOf(first));
    const isNew = [...members].some((spec) => !isPlacedAlike(spec, existing.get(deploymentName(spec))));
    if (note !== undefined && isNew) notes.set(deploymentName(first), [note]);
  }
  return notes;
}

function isPlacedAlike(spec: DeploymentSpec, before: DeploymentSpec | undefined): boolean {
  const keyOf = (one: DeploymentSpec): string =>
    JSON.stringify([isEverywhere(one.place) || (one.scale ?? one.replicas), sharedVolumesOf(one)]);
  return before !== undefined && keyOf(before) === keyOf(spec);
}

function noteOf(
  first: DeploymentSpec,
  members: readonly DeploymentSpec[],
  shared: readonly string[],
): Note | undefined {
  const volumes = shared.map((volume) => volume.slice(first.namespace.length + 1));
  if (members.length > 1) {
    // A deployment that runs on every node has one replica on the node that holds the volumes.
    const counts = members.map(({ place, replicas }) => (isEverywhere(place) ? 1 : replicas));
    const names = members.map(({ name }) => name);
    return { kind: "gathered", names, volumes, replicas: counts.reduce((sum, count) => sum + count) };
  }
  const replicas = isEverywhere(first.place) ? "everywhere" : first.replicas;
  return replicas === 1 ? undefined : { kind: "replicas-gathered", replicas, volumes };
}
