/** The dependencies and options of `PromiseTableDriver`. */
import type { SupervisorOptions } from "../../core/supervisor/options.ts";
import type { NodeId } from "../../model/ids.ts";
import type { LabelsAndTaints } from "../../model/fleet/labels-and-taints.ts";
import type { NodePolicy } from "../../model/fleet/node-policy.ts";
import type { Resources } from "../../model/deployment/spec.ts";
import type { ImageStore } from "../../ports/image-store.ts";
import type { Prober } from "../../ports/prober.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import type { VolumeCopier } from "../../ports/volume-copier.ts";
import type { CrashOutputPorts } from "./output/crash-output.ts";
import type { InstanceLeasePorts } from "./leases/instance-leases.ts";
import type { Turn } from "../turn/turn.ts";
import type { ProblemLeasePorts } from "./leases/problem-leases.ts";
import type { OwnRuntimes } from "../fleet/node-settings/own-runtimes.ts";
import type { CsiHost } from "../../ports/csi.ts";
import type { ScratchStore } from "../../ports/scratch-store.ts";
import type { PeerImages } from "../images/peer-images.ts";
import type { LoadResolver } from "../images/loaded/load-resolver.ts";
import type { OwnOutagesPorts } from "./own-outages.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Fabric } from "../../ports/fabric.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import type { InstanceStepsPorts } from "./instances/steps.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";

export interface AwardPorts {
  readonly discovery: Pick<Discovery, "behind">;
  readonly clock: Clock;
  readonly fabric: Fabric;
  readonly volumeLocations: Pick<VolumeLocations, "claim">;
  readonly dataPlaces: Pick<DataLocations, "register" | "registerNewest">;
}

export interface PromiseTableDriverPorts
  extends
    AwardPorts,
    InstanceLeasePorts,
    CrashOutputPorts,
    ProblemLeasePorts,
    Pick<InstanceStepsPorts, "hasEditor" | "quotaRefusal">,
    Pick<OwnOutagesPorts, "isOutageExcused"> {
  readonly turn: Turn;
  readonly images: ImageStore;
  readonly loads: LoadResolver;
  readonly peerImages: PeerImages;
  readonly volumes: VolumeStore;
  readonly copier: Pick<VolumeCopier, "adopt">;
  readonly scratch: ScratchStore;
  /** Returns the address at which other nodes reach this node. */
  readonly nodeAddress: () => string;
  readonly csi: CsiHost;
  readonly prober: Prober;
  readonly promisesMax?: number;
  /** Returns whether the node is cordoned. */
  readonly isClosed: () => boolean;
  readonly runtimes: Pick<OwnRuntimes, "current" | "devices" | "refresh">;
  /** Returns the node's labels and taints. */
  readonly labelsAndTaints: () => LabelsAndTaints;
  /** Called when the promises or the free capacity have changed. */
  readonly changed: () => void;
}

/** The part of the overlay network that the promise table needs. */
export interface ReplicaNetwork {
  /** The node's address block. While it has one, published ports are load-balanced across all replicas. */
  readonly block: string | undefined;
  /** Resolves with undefined if replicas should not use this node's DNS server. */
  dnsServerAddress(): Promise<string | undefined>;
}

export interface PromiseTableDriverOptions {
  readonly node: NodeId;
  /** The node's name. */
  readonly name: string;
  readonly zone?: string;
  readonly architecture: string;
  readonly policy?: NodePolicy;
  readonly fleetPrefix: string;
  readonly capacity: Resources;
  readonly supervisor: SupervisorOptions;
  readonly awaitsEdge?: true;
}
