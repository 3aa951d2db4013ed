/** A machine that has missed an upgrade. */
import type { SimulatedNode, World } from "../world/world.ts";

/** Adds a member with the protocol versions of 0.3.0, which keeps the additions of version 5 out of the logs. */
export async function addOutdatedNode(world: World): Promise<SimulatedNode> {
  const node = world.addNode();
  node.protocolVersions = [3, 4];
  await world.startAgent(node);
  await world.run(3_000);
  return node;
}
