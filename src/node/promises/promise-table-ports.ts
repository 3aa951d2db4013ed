/** The dependencies and options of `PromiseTableDriver`. */
import type { SupervisorOptions } from "../../core/supervisor/options.ts";
import type { NodeId, DeploymentId } from "../../model/ids.ts";
import type { LabelsAndTaints } from "../../model/fleet/labels-and-taints.ts";
import type { NodePolicy } from "../../model/fleet/node-policy.ts";
import type { CohortRef, InstanceReport, PromiseTerms } from "../../model/cohort/promise.ts";
import type { Resources, PortSpec } from "../../model/deployment/spec.ts";
import type { ImageStore } from "../../ports/image-store.ts";
import type { Prober } from "../../ports/prober.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import type { CrashOutputPorts } from "./output/crash-output.ts";
import type { InstanceLeasePorts } from "./leases/instance-leases.ts";
import type { Turn } from "../turn/turn.ts";
import type { ProblemLeasePorts } from "./leases/problem-leases.ts";
import type { OwnRuntimes } from "../fleet/node-settings/own-runtimes.ts";
import type { CsiHost } from "../../ports/csi.ts";
import type { ScratchStore } from "../../ports/scratch-store.ts";
import type { LoadResolver } from "../images/loaded/load-resolver.ts";
import type { OwnOutagesPorts } from "./own-outages.ts";
import type { TakenPort } from "../../core/placement/promise-table.ts";
import type { Refusal } from "../../model/scheduling/offers.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Fabric } from "../../ports/fabric.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";

export interface AwardPorts {
  readonly clock: Clock;
  readonly fabric: Fabric;
  readonly volumeLocations: Pick<VolumeLocations, "claim">;
  /** Returns a refusal with the new location if the replica's data has moved away from this node. */
  readonly forwarded: (terms: PromiseTerms) => Promise<Refusal | undefined>;
  readonly csiRefusal: (terms: PromiseTerms) => Promise<Refusal | undefined>;
  /** Returns a refusal for a job attempt whose volumes are being moved. */
  readonly postponed: (terms: PromiseTerms) => Refusal | undefined;
  /** Returns the published ports that other deployments own on this node through the overlay network. */
  readonly portsOfOthers: (deployment: DeploymentId, ports: readonly PortSpec[]) => readonly TakenPort[];
}

export interface PromiseTableDriverPorts
  extends
    AwardPorts,
    InstanceLeasePorts,
    CrashOutputPorts,
    ProblemLeasePorts,
    Pick<OwnOutagesPorts, "isOutageExcused"> {
  readonly turn: Turn;
  readonly images: ImageStore;
  readonly loads: LoadResolver;
  readonly volumes: VolumeStore;
  readonly scratch: ScratchStore;
  /** Returns the address at which other nodes reach this node. */
  readonly nodeAddress: () => string;
  readonly csi: CsiHost;
  readonly prober: Prober;
  /**
   * Resolves with the DNS server address for replicas, or undefined if replicas should not use this node's
   * DNS server.
   */
  readonly namesAt: () => Promise<string | undefined>;
  readonly hasEditor: (namespace: string) => boolean;
  /** Returns whether published ports are load-balanced across all replicas of a deployment. */
  readonly sharesPorts: () => boolean;
  readonly promisesMax?: number;
  /** Returns whether the node is cordoned. */
  readonly isClosed: () => boolean;
  readonly runtimes: Pick<OwnRuntimes, "current" | "refresh">;
  /** Returns the node's labels and taints. */
  readonly labelsAndTaints: () => LabelsAndTaints;
  /** Sends a replica's status report to the cohort's leader. */
  readonly report: (report: InstanceReport, cohort: CohortRef) => void;
  /** Called when the promises or the free capacity have changed. */
  readonly changed: () => void;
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
