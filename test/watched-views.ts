/** Watched deployments of the application shop, for tests of pure code. A node's ID is its name. */
import { database, nodeView } from "../src/cli/testing/fleet-views.ts";
import { defined } from "../src/model/assert.ts";
import type { NodeId } from "../src/model/ids.ts";
import { outlineOf } from "../src/model/problems/template-outline.ts";
import type { ReplicaView } from "../src/model/views.ts";
import type { WatchedDeployment } from "../src/model/watch/stream.ts";

export { nodeView };

const { spec, copies: _copies, ...base } = database();
export const outline = outlineOf(spec.template);
export const ready: ReplicaView = defined(base.replicas[0], "a replica");
export const lost: ReplicaView = {
  ...ready,
  ready: false,
  phase: "broken",
  node: "n3" as NodeId,
  nodeName: "n3",
};
export const crashing: ReplicaView = { ...ready, ready: false, phase: "backoff", restarts: 4, exitCode: 1 };
export const hosts = { programs: { "muster/entrance": ["shop.example.org"] } };

export function watched(
  name: string,
  replicas: readonly ReplicaView[],
  change: Partial<WatchedDeployment> = {},
): WatchedDeployment {
  return {
    ...base,
    name,
    application: "shop",
    images: [],
    ports: [],
    labels: {},
    outline,
    desired: replicas.length,
    running: replicas.filter((one) => one.ready).length,
    replicas: replicas.map((one, replica) => ({ ...one, replica })),
    ...change,
  };
}
