/** The machines that a deployment runs on, and those that could take it over. */
import type { DeploymentSpec } from "../deployment/spec.ts";
import { isUp } from "../fleet/member.ts";
import { lacksRuntime, neededRuntime, runtimeLabels } from "../runtimes/advertised.ts";
import { specMisfit } from "../scheduling/constraints.ts";
import type { NodeView } from "../views.ts";
import type { FleetFacts, Subject } from "./risk.ts";

export function distinct(names: readonly string[]): readonly string[] {
  return [...new Set(names)].toSorted();
}

export function runningOn({ view }: Subject): readonly string[] {
  return distinct(
    (view?.replicas ?? []).flatMap(({ phase, nodeName }) => (phase === "broken" ? [] : nodeName)),
  );
}

/** Returns whether the node has the spec's runtime, and matches its placement rules. */
export function suits(node: NodeView, spec: DeploymentSpec): boolean {
  // `ps` asks this for each pair of a deployment and a node.
  if ((spec.place?.on ?? spec.template.runtime ?? node.taints) === undefined) return true;
  const { labels, taints = [], runtimes, ...rest } = node;
  const attributes = {
    ...rest,
    labelsAndTaints: { labels, taints },
    ...(runtimes && {
      runtimes: runtimeLabels.filter((label) => runtimes.includes(label) || label === node.acceleration),
    }),
  };
  return (
    specMisfit(spec, attributes) === undefined && !lacksRuntime(attributes, neededRuntime(spec.template))
  );
}

/** Returns the nodes that accept a new replica of the spec, if they have the capacity. */
export function candidatesOf(spec: DeploymentSpec, { nodes }: FleetFacts): readonly NodeView[] {
  return nodes.filter((node) => isUp(node) && node.condition === undefined && suits(node, spec));
}

/** A smaller fleet has one voter for each deployment, and so cannot fail over an exclusive replica. */
export const machinesForQuorum = 3;
