/** The dependencies of the replication module. */
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import type { ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { DeploymentId, NodeId, PromiseId } from "../../model/ids.ts";
import type { CopiesRequest, CopiesResponse } from "../../model/storage/replication.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Entropy } from "../../ports/entropy.ts";
import type { Logger } from "../../ports/logger.ts";
import type { ReplicatedDisks, VolumeUsage } from "../../ports/replicated-disks.ts";
import type { Store } from "../../ports/store.ts";
import type { VolumeCopier } from "../../ports/volume-copier.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";
import type { ImageOwners } from "../fleet/directory/image-owners.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { Keyring } from "../identity/keyring.ts";
import type { Peers } from "../peers/peers.ts";
import type { MounterHost } from "../promises/mounts/volume-mounter.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Cause } from "../../model/causes/cause.ts";
import type { SwapSite } from "../../ports/volume-swaps.ts";
import type { VolumeIdentities } from "../containers/volume-identities.ts";

/** The mount of a primary. `signal` aborts when the mount fails or is about to end. */
export interface MountedImage extends Required<SwapSite> {
  readonly usage: () => Promise<VolumeUsage | undefined>;
}

/** The work that an interrupted restore has left in a mounted image. */
export interface ImageRestores {
  /** Completes the swaps. The replaced data is then saved in the background. */
  complete(site: SwapSite): Promise<void>;
  /** Also waits until the replaced data is saved. */
  finishAll(site: SwapSite): Promise<void>;
}

export interface ReplicationPorts extends MounterHost {
  readonly restoreRecovery: ImageRestores;
  readonly disks: ReplicatedDisks;
  readonly volumes: VolumeStore;
  readonly identities: VolumeIdentities;
  readonly copier: Pick<VolumeCopier, "setAside">;
  readonly dataPlaces: DataLocations;
  readonly imageOwners: ImageOwners;
  readonly volumeLocations: Pick<VolumeLocations, "of" | "abandon">;
  readonly keyring: Pick<Keyring, "isForgotten">;
  readonly discovery: Pick<Discovery, "subscribe" | "known">;
  readonly membership: Pick<Membership, "packetLoss">;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly store: Pick<Store, "get" | "commit">;
  readonly entropy: Entropy;
  readonly logger: Logger;
  /** Returns undefined if no leader responds. Never rejects. */
  readonly request: (promise: PromiseId, request: CopiesRequest) => Promise<CopiesResponse | undefined>;
  /** Tells the supervisor that an import or export begins. */
  readonly mountCopying: (promise: PromiseId) => void;
  /** Returns this node's promises whose containers may run. */
  readonly activePromises: () => readonly PromiseTerms[];
  /** Stops replicas, which their leaders then place again. */
  readonly giveBack: (promises: readonly PromiseId[], reason: Cause) => void;
  readonly deploymentsOf: (namespace: string) => Promise<readonly ListedDeployment[]>;
  readonly cohortRecordOf: (deployment: DeploymentId) => Promise<CohortRecord | undefined>;
  readonly nameOf: (node: NodeId) => string;
  /** Returns this machine's address in the overlay, if it has one, and the host of its peer address. */
  readonly addresses: () => Promise<{ readonly overlay: string | undefined; readonly peer: string }>;
}
