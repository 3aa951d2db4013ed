/** Views of a small fleet for tests. A node's ID is its name. */
import type { FleetViews } from "../../client/queries/drain-preview.ts";
import { withPlaceholders } from "../../model/deployment/listed-deployment.ts";
import { oldestProtocol, oldestRelease } from "../../model/fleet/protocol.ts";
import type { DeploymentId, NodeId, PromiseId } from "../../model/ids.ts";
import type { DeploymentView, NodeView } from "../../model/views.ts";

export function nodeView(name: string, change: Partial<NodeView> = {}): NodeView {
  const free = { cpuMillis: 0, memoryBytes: 0 };
  return {
    id: name as NodeId,
    name,
    status: "alive",
    addresses: [],
    version: oldestRelease,
    protocol: oldestProtocol,
    architecture: "amd64",
    capacity: free,
    free,
    labels: {},
    self: false,
    ...change,
  };
}

export function database({
  primary = "n1",
  second = "n2",
  state = "current",
  voters = ["n1", "n2", "n3"],
} = {}): DeploymentView {
  const node = primary as NodeId;
  const view = withPlaceholders({
    id: "db" as DeploymentId,
    namespace: "shop",
    name: "db",
    status: "active",
    epoch: 1,
    voters: voters as NodeId[],
    freshness: { source: "charter", node, index: 1 },
  });
  const copies = [
    { node, nodeName: primary, isPrimary: true, state: "current", isNodeUp: true },
    { node: second as NodeId, nodeName: second, isPrimary: false, state, isNodeUp: true },
  ];
  return {
    ...view,
    spec: { ...view.spec, guarantee: "exclusive" },
    freshness: { ...view.freshness, source: "steward" },
    running: 1,
    desired: 1,
    copies: [{ replica: 0, copies, stopsWithout: [] }],
    replicas: [
      {
        replica: 0,
        promise: "p" as PromiseId,
        node,
        nodeName: primary,
        phase: "running",
        ready: true,
        restarts: 0,
        sinceMs: 0,
        templateHash: "",
        address: "",
        containers: [],
      },
    ],
  };
}

export function fleetViews(view = database(), third: Partial<NodeView> = {}): FleetViews {
  return { nodes: [nodeView("n1"), nodeView("n2"), nodeView("n3", third)], deployments: [view], stores: [] };
}
