/** The dependencies and options of `Network`. */
import type { DeploymentId } from "../../model/ids.ts";
import type { Ipv4Range } from "../../model/network/ipv4-range.ts";
import type { Fabric } from "../../ports/fabric.ts";
import type { NameServer } from "../../ports/name-server.ts";
import type { Overlay } from "../../ports/overlay.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Namespaces } from "../fleet/namespaces.ts";
import type { EndpointsDriver } from "../endpoints/endpoints-driver.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import type { ListenedFamiliesPorts } from "./services/listened-families.ts";
import type { OverlayMembershipOptions, OverlayMembershipPorts } from "./peers/overlay-membership.ts";
import type { HostNetworkMonitorPorts } from "./blocks/host-network-monitor.ts";
import type { NatTraversalPorts } from "./nat/nat-traversal.ts";
import type { MachineNetwork } from "./machine-network.ts";

export interface NetworkPorts
  extends Omit<OverlayMembershipPorts, "syncRules" | "checked">, NatTraversalPorts {
  readonly discovery: Discovery;
  readonly machineNetwork: MachineNetwork;
  readonly overlay: Overlay;
  readonly gossip: OverlayMembershipPorts["gossip"] & HostNetworkMonitorPorts["gossip"];
  readonly membership: NatTraversalPorts["membership"] &
    OverlayMembershipPorts["membership"] &
    Pick<Membership, "isCutOff" | "packetLoss" | "cachedMembersDeadAt">;
  readonly endpointsDriver: Pick<
    EndpointsDriver,
    "all" | "current" | "listen" | "follow" | "unfollow" | "isConnecting"
  >;
  readonly promiseTable: ListenedFamiliesPorts["promiseTable"] & Pick<PromiseTableDriver, "endpointsChanged">;
  readonly fabric: ListenedFamiliesPorts["fabric"] & Pick<Fabric, "setAccess" | "setPrivatePorts">;
  readonly runtime: ListenedFamiliesPorts["runtime"];
  readonly namespaces: Pick<
    Namespaces,
    "has" | "isInUse" | "ensureLoaded" | "ensureKnown" | "open" | "networkIds" | "listenForIds"
  >;
  readonly deploymentsOf: (namespace: string) => Promise<readonly DeploymentId[]>;
  /** Called when the result of `Network.isCutOff` has changed for some node. */
  readonly cutOffChanged: () => void;
  readonly warningsChanged: () => void;
  /** If undefined, replicas use the host's resolvers. */
  readonly nameServer?: NameServer;
}

export interface NetworkOptions extends OverlayMembershipOptions {
  /** The range from which the node chooses its block. Undefined means the default range. */
  readonly replicaRange?: Ipv4Range;
}
