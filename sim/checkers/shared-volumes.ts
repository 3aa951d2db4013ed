/**
 * Returns the shared volumes that exist on more than one node. A volume may legitimately exist twice only if
 * a user has told the fleet to continue without the original.
 */
import type { SimulatedNode } from "../world/world.ts";

export async function copiesOfSharedVolumes(nodes: readonly SimulatedNode[]): Promise<readonly string[]> {
  const homes = new Map<string, string[]>();
  for (const { name, volumes } of nodes)
    for (const { owner, volume } of await volumes.list())
      if (owner.name === undefined) {
        const key = `${owner.namespace}/${volume}`;
        homes.set(key, [...(homes.get(key) ?? []), name]);
      }
  return [...homes].flatMap(([volume, on]) => (on.length > 1 ? `${volume} is on ${on.join(" and ")}` : []));
}
