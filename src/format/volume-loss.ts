/** The text for plain volumes that a user is about to abandon. */
import { dataVolumesOf } from "../model/deployment/template.ts";
import type { NodeId } from "../model/ids.ts";
import type { DeploymentView } from "../model/views.ts";
import { immovablePathsOf } from "../model/storage/replica-data.ts";

/** Returns undefined if no replica has its data on the node. */
export function formatPlainLoss(view: DeploymentView, node: NodeId): string | undefined {
  const { homes = [], spec } = view;
  const replicas = homes.filter((home) => home.node === node).map(({ replica }) => replica);
  if (replicas.length === 0) return undefined;
  const subject = `${replicas.length === 1 ? "replica" : "each of the replicas"} ${replicas.join(", ")}`;
  return `${subject} loses all files in ${[...dataVolumesOf(spec.template), ...immovablePathsOf(view)].join(", ")}, and starts on another machine with an empty volume, unless that machine has older data`;
}
