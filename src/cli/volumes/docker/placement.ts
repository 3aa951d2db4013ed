/** Chooses the nodes for a project's new volumes. Before the first apply, only the files say who will mount them. */
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { misfit } from "../../../model/scheduling/constraints.ts";
import { keptVolumesOf } from "../../../model/storage/volumes.ts";
import type { NodeView } from "../../../model/views.ts";
import type { ImportSource } from "../archives/import-archives.ts";

type Candidate = Pick<NodeView, "id" | "name" | "status" | "condition" | "labels" | "taints" | "zone">;

export interface PlacementFacts {
  readonly specs: readonly DeploymentSpec[];
  readonly nodes: readonly Candidate[];
  /** This computer, if it is a node of the fleet. */
  readonly local: NodeId | undefined;
  /** A node of each volume that exists. */
  readonly stored: ReadonlyMap<string, NodeId>;
}

const volumeNames = (spec: DeploymentSpec): string[] => keptVolumesOf(spec).map(({ volume }) => volume);

/** Without `node`, the agent chooses by free space. Throws if no machine suits the volume's users. */
export function placeVolume(
  volume: string,
  { specs, nodes, local, stored }: PlacementFacts,
): Pick<ImportSource, "node" | "group"> {
  if (stored.has(volume)) return {};
  const linked = new Set([volume]);
  const users = new Set<DeploymentSpec>();
  // Iterating over a Set also visits the entries added during the loop.
  for (const name of linked)
    for (const spec of specs.filter((one) => !users.has(one) && volumeNames(one).includes(name))) {
      users.add(spec);
      for (const other of volumeNames(spec)) linked.add(other);
    }
  const open = nodes.filter(({ status, condition }) => status === "alive" && condition === undefined);
  const fitting = open.filter(({ labels, taints = [], ...node }) =>
    users.values().every(({ place }) => !misfit(place, { ...node, labelsAndTaints: { labels, taints } })),
  );
  const required = [...linked].flatMap((name) => stored.get(name) ?? [])[0];
  if (required === undefined && fitting.length === 0)
    throw new CommandFailure({
      code: "unplaceable",
      message: `no running machine meets the placement rules of ${joined([...users].map(({ name }) => name))}, so the volume ${volume} has no place`,
      next: "change the rules, or choose a machine with --node",
    });
  // Other machines probably lack the paths that the services bind-mount here.
  const hasBindMounts = users
    .values()
    .some(({ template }) => mainContainer(template).mounts.some(({ kind }) => kind === "bind"));
  const preferred = hasBindMounts ? fitting.find(({ id }) => id === local)?.id : undefined;
  const node = required ?? preferred ?? (fitting.length < open.length ? fitting[0]?.id : undefined);
  return { group: [...linked].toSorted().join(), ...omitUndefined({ node }) };
}
