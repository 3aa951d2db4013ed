/** The notes about replicated volumes: the cost of a change, and the limits of a small fleet. */
import type { MusterClient } from "../../../client/muster-client.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { misfit } from "../../../model/scheduling/constraints.ts";
import { storageBytesDefault } from "../../../model/storage/replication.ts";
import type { NodeView } from "../../../model/views.ts";
import type { Note } from "../../note.ts";

/** Returns the fleet's nodes, or none if no spec has copies. Dead nodes count, because they may return. */
export async function nodesForCopies(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<readonly NodeView[]> {
  if (specs.every(({ template }) => template.copies === undefined)) return [];
  return (await client.nodes({})).filter(({ status }) => status !== "left");
}

export function copiesNotes(
  spec: DeploymentSpec,
  before: DeploymentSpec | undefined,
  nodes: readonly NodeView[],
): readonly Note[] {
  return [...(before === undefined ? [] : changeNotes(spec, before)), ...fleetNotes(spec, nodes)];
}

function changeNotes(spec: DeploymentSpec, before: DeploymentSpec): readonly Note[] {
  const { storageBytes = storageBytesDefault, template } = spec;
  if (template.copies !== before.template.copies)
    return [
      template.copies === undefined ? { kind: "copies-removed" } : { kind: "copies-added", storageBytes },
    ];
  return storageBytes > (before.storageBytes ?? storageBytesDefault) ? [{ kind: "storage-grows" }] : [];
}

function fleetNotes({ template, place }: DeploymentSpec, nodes: readonly NodeView[]): readonly Note[] {
  if (template.copies === undefined) return [];
  const suitable = nodes.filter(
    ({ runtimes: _runtimes, labels, taints = [], ...node }) =>
      misfit(place, { ...node, labelsAndTaints: { labels, taints } }) === undefined,
  );
  if (suitable.length === 1) return [{ kind: "copies-on-one-node" }];
  return nodes.length === 2 ? [{ kind: "copies-on-two-nodes" }] : [];
}
