/** Names the machines whose volumes a listing lacks. */
import type { VolumesView } from "../../../model/views.ts";

/** A lost machine comes with its ID, because `muster nodes` no longer shows it, and its name may be in use again. */
export function silentMachinesOf({ nodes, unreachable, lost = [] }: VolumesView): readonly string[] {
  const away = lost.filter(({ node }) => !nodes.some((one) => one.node === node));
  return [...new Set([...unreachable, ...away.map(({ node, nodeName }) => `${nodeName} (${node})`)])];
}
