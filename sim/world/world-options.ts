/** The options of a simulated fleet. */
import type { MemoryImageStore } from "../../src/adapters/images/memory-image-store.ts";
import type { MemoryMachineOptions } from "../../src/adapters/runtimes/memory-machine.ts";
import type { MemoryCopier } from "../../src/adapters/volumes/memory-copier.ts";
import type { LinkConditions } from "../../src/adapters/transports/memory-network.ts";
import type { Fabric } from "../../src/ports/fabric.ts";
import type { Overlay } from "../../src/ports/overlay.ts";
import type { Prober } from "../../src/ports/prober.ts";
import type { ReplicatedDisks } from "../../src/ports/replicated-disks.ts";
import type { LogOptions } from "../../src/node/log-options.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import type { Store } from "../../src/ports/store.ts";
import type { Transport } from "../../src/ports/transport.ts";
import type { echoSession } from "./echo.ts";
import type { MemoryCsiOptions } from "../../src/adapters/csi/memory-csi.ts";
import type { Resources } from "../../src/model/deployment/spec.ts";
import type { VolumeSwaps } from "../../src/ports/volume-swaps.ts";
import type { SimulatedNode } from "./simulated-node.ts";

/**
 * Test doubles that wrap or replace a node's adapters, for example to verify that the checkers detect a bug.
 */
export interface Doubles {
  readonly csi?: (node: SimulatedNode) => MemoryCsiOptions;
  readonly transport?: (transport: Transport, node: SimulatedNode) => Transport;
  readonly runtime?: (runtime: ContainerRuntime, node: SimulatedNode) => ContainerRuntime;
  readonly store?: (store: Store, node: SimulatedNode) => Store;
  readonly images?: (images: MemoryImageStore, node: SimulatedNode) => MemoryImageStore;
  readonly fabric?: (fabric: Fabric, node: SimulatedNode) => Fabric;
  readonly prober?: (prober: Prober, node: SimulatedNode) => Prober;
  readonly overlay?: (overlay: Overlay, node: SimulatedNode) => Overlay;
  readonly copier?: (copier: MemoryCopier) => MemoryCopier;
  readonly disks?: (disks: ReplicatedDisks, node: SimulatedNode) => ReplicatedDisks;
  readonly swaps?: (swaps: VolumeSwaps) => VolumeSwaps;
  /** Accepts port-forwarded connections to containers, instead of the default echo server. */
  readonly connect?: (port: number, node: SimulatedNode) => Promise<ReturnType<typeof echoSession>>;
}

export interface WorldOptions {
  readonly seed: number;
  readonly nodes: number;
  readonly link: LinkConditions;
  /** Probability that one runtime operation fails. */
  readonly runtimeFailures: number;
  readonly log: LogOptions;
  /**
   * The behaviour of container processes. By default `/job` exits after 2 s and all others run until stopped.
   */
  readonly programOf?: MemoryMachineOptions["programOf"];
  /** How late each timer of an agent fires, as on a busy machine. */
  readonly timersLateMs?: number;
  readonly doubles?: Doubles;
  /** The size of each machine. Default: 4 cores and 1 GiB. */
  readonly capacity?: Resources | undefined;
  /** Delay before recovery after quorum loss. Undefined disables recovery. */
  readonly recoverAfterMs?: number;
  readonly failureTimeoutFactor?: number;
  readonly trace?: (line: string) => void;
  /** Clock rates, in node order. Nodes without an entry have the rate 1. */
  readonly clockRates?: readonly number[];
  /** Zones, in node order. Nodes without an entry have no zone. */
  readonly zones?: readonly string[];
  /**
   * The indexes of the nodes that are behind NAT. The first node cannot be one of them.
   * With a list, even an empty one, each joining node asks for a dial-back.
   */
  readonly behindNat?: readonly number[] | undefined;
  /** Gives the fleet partial views of this size. */
  readonly viewSize?: number | undefined;
  readonly testTrialMs?: number | undefined;
}
