/** The ports through which an agent reaches everything outside itself. */
import type { InviteRequest } from "../api/fleet.ts";
import type { ExecSession } from "../model/container/exec.ts";
import type { MetricFamily } from "../model/usage/metric.ts";
import type { Clock } from "../ports/clock.ts";
import type { MachineUsage } from "../model/usage/usage.ts";
import type { ContainerRuntime, DetectRuntimes } from "../ports/container-runtime.ts";
import type { Entropy } from "../ports/entropy.ts";
import type { Fabric } from "../ports/fabric.ts";
import type { Guard } from "../ports/guard.ts";
import type { ImageExchange, ImageStore } from "../ports/image-store.ts";
import type { NameServer } from "../ports/name-server.ts";
import type { Overlay } from "../ports/overlay.ts";
import type { Prober } from "../ports/prober.ts";
import type { ReplicatedDisks } from "../ports/replicated-disks.ts";
import type { SnapshotStore } from "../ports/snapshot-store.ts";
import type { VolumeCopier } from "../ports/volume-copier.ts";
import type { VolumeStore } from "../ports/volume-store.ts";
import type { Logger } from "../ports/logger.ts";
import type { Store } from "../ports/store.ts";
import type { Address, Transport } from "../ports/transport.ts";
import type { FileSeal } from "./identity/file-seal.ts";
import type { InviteStore } from "./identity/invite-store.ts";
import type { Keyring } from "./identity/keyring.ts";
import type { MachineNetwork } from "./network/machine-network.ts";
import type { RemoteVolumes } from "../ports/remote-volumes.ts";
import type { CsiHost } from "../ports/csi.ts";
import type { LogArchive } from "../ports/log-archive.ts";
import type { ScratchStore } from "../ports/scratch-store.ts";
import type { VolumeLabels } from "../ports/volume-labels.ts";
import type { VolumeSwaps } from "../ports/volume-swaps.ts";
import type { ResourceReaders } from "./containers/resource-monitor.ts";
import type { Cause } from "../model/causes/cause.ts";
import type { CdiInventory } from "../model/container/cdi.ts";

export interface AgentPorts extends ResourceReaders {
  readonly transport: Transport;
  readonly store: Store;
  readonly runtime: ContainerRuntime;
  /** Undefined if the node advertises no runtimes, and tries any. */
  readonly detectRuntimes?: DetectRuntimes;
  /** Reads the machine's CDI spec files. Used only with `detectRuntimes`. */
  readonly detectDevices?: () => CdiInventory;
  /** Returns why the machine's VMs cannot have writable mounts, if they cannot. */
  readonly vmMountProblem?: () => Cause | undefined;
  readonly guard: Guard;
  readonly images: ImageStore & ImageExchange;
  readonly fabric: Fabric;
  /** Undefined if this machine is not part of the overlay network. */
  readonly overlay?: Overlay;
  /** Undefined if replicas use the machine's DNS resolvers directly. */
  readonly nameServer?: NameServer;
  readonly machineNetwork: MachineNetwork;
  readonly volumes: VolumeStore;
  readonly copier: VolumeCopier;
  readonly snapshots: SnapshotStore;
  readonly swaps: VolumeSwaps;
  readonly labels: VolumeLabels;
  readonly logArchive: LogArchive;
  readonly scratch: ScratchStore;
  readonly remoteVolumes: RemoteVolumes;
  /** Undefined if this machine cannot keep copies of replicated volumes. */
  readonly disks?: ReplicatedDisks;
  /** Encrypts secret files with the fleet's key. */
  readonly seal: FileSeal;
  readonly keyring: Keyring;
  readonly csi: CsiHost;
  readonly prober: Prober;
  /** Opens a TCP connection to the first address that accepts it. */
  readonly connect: (addresses: readonly string[], port: number, namespace?: string) => Promise<ExecSession>;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger: Logger;
  readonly invites: {
    create(wanted: InviteRequest): Promise<{ readonly token: string; readonly expiresAtMs: number }>;
    readonly inviteStore: InviteStore;
  };
  /**
   * Records that this machine is a clone of the machine at `original`, which had the same node identity
   * first. Later starts of this agent then fail with that reason.
   */
  readonly disown: (original: Address) => void;
  /** Resident memory of this process, for the status. */
  readonly residentBytes: () => number;
  readonly machineUsage: () => MachineUsage;
  /** Returns the operating system's metrics for this process. */
  readonly processMetrics: () => readonly MetricFamily[];
}
