/** Composition of the modules that serve requests from users and from other nodes. */
import type { PromiseView } from "../../model/views.ts";
import type { HeartbeatBatcherPorts } from "../cohorts/liveness/heartbeat-batcher.ts";
import { promiseView } from "../cohorts/views/deployment-views.ts";
import { Containers, type ContainersPorts } from "../containers/containers.ts";
import type { AgentOptions } from "../options.ts";
import { DeploymentRequests, type DeploymentRequestsPorts } from "./deployments/deployment-requests.ts";
import { FleetRequests, type FleetRequestsPorts } from "./fleet-requests.ts";
import { RaftTransport } from "./peers/raft-transport.ts";
import { installHandlers, type HandlerPorts } from "./peers/handlers.ts";
import { NetworkRequests, type NetworkRequestsPorts } from "./network/network-requests.ts";
import { NodeVolumes, type NodeVolumesPorts } from "./volumes/node-volumes.ts";
import { NamespaceSweeper, type NamespaceSweeperPorts } from "./namespace-sweeper.ts";
import { QuotaRequests, type QuotaRequestsPorts } from "./quotas/quota-requests.ts";
import { withCsiVolumes } from "./volumes/with-csi.ts";
import type { VolumesApi } from "../../api/volumes.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { FloatingIpMonitor, type FloatingIpMonitorPorts } from "../network/floating-ip-monitor.ts";
import type { Replication } from "../replication/replication.ts";

/** The dependencies of all modules, except those that they provide to each other. */
export type RequestsPorts = Omit<
  DeploymentRequestsPorts &
    ContainersPorts &
    NodeVolumesPorts &
    QuotaRequestsPorts &
    NamespaceSweeperPorts &
    NetworkRequestsPorts &
    FleetRequestsPorts &
    FloatingIpMonitorPorts &
    HandlerPorts &
    Pick<HeartbeatBatcherPorts, "membership">,
  "deployments" | "gate" | "dataAbandonment" | "inspect" | "ownPromises" | "runs" | "floatingIps"
> & { readonly replication: Pick<Replication, "resyncProgress"> | undefined };

export interface Requests {
  readonly deployments: DeploymentRequests;
  readonly containers: Containers;
  readonly volumes: VolumesApi;
  readonly localVolumes: Pick<NodeVolumes, "addRemovalCheck">;
  readonly quotas: QuotaRequests;
  readonly namespaceSweeper: NamespaceSweeper;
  readonly network: NetworkRequests;
  readonly fleet: FleetRequests;
  readonly floatingIps: FloatingIpMonitor;
  readonly raftTransport: RaftTransport;
}

/** Creates the modules and registers their RPC handlers, so the node serves its peers from this call on. */
export function openRequests(dependencies: RequestsPorts, options: AgentOptions): Requests {
  const deployments = new DeploymentRequests(dependencies);
  const ports = {
    ...dependencies,
    deployments,
    floatingIps: new FloatingIpMonitor(dependencies),
    dataAbandonment: deployments.dataAbandonment,
    inspect: deployments.inspect.bind(deployments),
    runs: deployments.runs.bind(deployments),
    ownPromises: async (): Promise<readonly PromiseView[]> =>
      dependencies.promiseTable.entries().map((entry) => ({
        ...promiseView(entry, options),
        ...omitUndefined({
          unnamedData: entry.report.unnamedData,
          resync: dependencies.replication?.resyncProgress(entry.terms),
        }),
      })),
  };
  installHandlers(ports);
  const localVolumes = new NodeVolumes(ports);
  return {
    deployments,
    localVolumes,
    floatingIps: ports.floatingIps,
    volumes: withCsiVolumes(localVolumes, ports.csiVolumes.requests, deployments),
    quotas: new QuotaRequests({ ...ports, gate: deployments.gate }),
    namespaceSweeper: new NamespaceSweeper(ports),
    containers: new Containers(ports, options),
    network: new NetworkRequests(ports, options),
    fleet: new FleetRequests(ports, options),
    raftTransport: new RaftTransport(ports),
  };
}
