/** A machine of a simulated fleet, with the state that outlives its agent. */
import { createHash } from "node:crypto";
import { MemoryNetwork as MachineNetwork } from "../../src/adapters/fabrics/memory-fabric.ts";
import { MemoryRoutes } from "../../src/adapters/fabrics/memory-overlay.ts";
import type { MemoryImages } from "../../src/adapters/images/memory-image-store.ts";
import {
  MemoryMachine,
  waitingProgram,
  type MemoryMachineOptions,
  type MemoryProgram,
} from "../../src/adapters/runtimes/memory-machine.ts";
import { MemoryGuard } from "../../src/adapters/runtimes/memory-guard.ts";
import { MemoryDnsQueries } from "../../src/adapters/names/memory-name-server.ts";
import { MemoryDiskHost } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import type { MemoryLinkNetwork } from "../../src/adapters/replicated-disks/memory-link.ts";
import { MemoryVolumes } from "../../src/adapters/volumes/memory-volumes.ts";
import type { MemoryStore } from "../../src/adapters/stores/memory-store.ts";
import { MemoryDisk } from "../../src/adapters/stores/memory-store.ts";
import type { Ipv4Range } from "../../src/model/network/ipv4-range.ts";
import { protocolVersions } from "../../src/model/fleet/protocol.ts";
import type { NodeId } from "../../src/model/ids.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { Agent } from "../../src/node/agent.ts";
import type { KeyChain } from "../../src/model/fleet/key-chain.ts";
import { AgentRun, type Traffic } from "./agent-run.ts";
import { DriftingClock } from "./drifting-clock.ts";
import type { VirtualClock } from "./virtual-clock.ts";
import type { RuntimeLabel } from "../../src/model/runtimes/advertised.ts";
import type { NodePolicy } from "../../src/model/fleet/node-policy.ts";
import { MemoryRemoteVolumes } from "../../src/adapters/remote-volumes/memory-remote-volumes.ts";
import { MemoryScratch } from "../../src/adapters/scratch/memory-scratch.ts";
import type { ResourceReaders } from "../../src/node/containers/resource-monitor.ts";

/** This object survives power loss, while its agent is replaced on each start. */
export interface SimulatedNode {
  /** Overrides the fleet's setting from the agent's next start. */
  failureTimeoutFactor?: number;
  /** Whether the next agent starts with `--recover-after never`, whatever the fleet's setting. */
  neverRecovers?: boolean;
  /**
   * Set if the node has the fleet's keys but is unknown to all other nodes and knows none of them, like a
   * node that restores a backup.
   */
  isApart?: true;
  readonly index: number;
  readonly id: NodeId;
  readonly name: string;
  readonly address: string;
  /** The machine's name in the simulated network. Equal to `id`, except for a clone. */
  readonly host: string;
  /** Set to the original's address once this node detects that it is a clone. */
  originalAt: string | undefined;
  readonly disk: MemoryDisk;
  readonly images: MemoryImages;
  readonly volumes: MemoryVolumes;
  readonly scratch: MemoryScratch;
  readonly remoteVolumes: MemoryRemoteVolumes;
  /** The copies of replicated volumes. */
  readonly disks: MemoryDiskHost;
  /** The fleet's keys, as stored on this node's disk. */
  keys: KeyChain;
  keysChangedAt?: number;
  readonly machine: MemoryMachine;
  /** The machine's clock, which may drift. */
  readonly clock: Clock;
  readonly guard: MemoryGuard;
  readonly network: MachineNetwork;
  readonly routes: MemoryRoutes;
  /** The queue of DNS queries from this node's replicas. */
  readonly questions: MemoryDnsQueries;
  agent: Agent | undefined;
  store: MemoryStore | undefined;
  life: AgentRun;
  isPowered: boolean;
  /** The node has left the fleet or was destroyed, and never returns. */
  isGone: boolean;
  /** The offset of the node's wall clock. */
  skewMs: number;
  /** The machine's load and filesystems. By default, neither is known. */
  readers?: Partial<ResourceReaders>;
  /** Minimum and maximum duration of a disk sync. */
  syncMs: readonly [number, number];
  /** The protocol versions that the next agent on this node announces. */
  protocolVersions: readonly [min: number, max: number];
  /** The networks that the machine has a route to. */
  networks: readonly Ipv4Range[];
  /** The addresses of the machine's interfaces. By default, the agent finds none besides `address`. */
  stableAddresses?: readonly string[];
  /** The range from which the next agent allocates its address block. */
  replicaRange?: Ipv4Range;
  isEncryptionOff?: boolean;
  /** The installed runtimes. If undefined at its start, the agent advertises none and tries any. */
  runtimes?: readonly RuntimeLabel[];
  /** The names of the usable CDI devices. The agent reads them only if `runtimes` is set. */
  cdiDevices?: readonly string[];
  /** The machine has only QEMU's old virtiofsd. */
  hasOldVirtiofsd?: boolean;
  policy?: NodePolicy;
  standbyImages?: "off";
  /** Whether the next agent starts with `--outbound-only`. */
  outboundOnly?: boolean;
  architecture?: string;
  /** Counts of the messages sent since the node was created. */
  readonly traffic: Traffic;
}

interface NodeContext {
  readonly clock: VirtualClock;
  readonly diskLinks: MemoryLinkNetwork;
  readonly options: {
    readonly seed: number;
    readonly clockRates?: readonly number[];
    readonly programOf?: MemoryMachineOptions["programOf"];
  };
}

/** Returns a new machine that is powered off. */
export function createNode(world: NodeContext, index: number): SimulatedNode {
  const rate = world.options.clockRates?.[index - 1] ?? 1;
  const clock = rate === 1 ? world.clock : new DriftingClock(world.clock, rate);
  const machine = new MemoryMachine(
    { clock: world.clock },
    { programOf: world.options.programOf ?? programOf },
  );
  const digest = createHash("sha256").update(`${world.options.seed}/${index}`).digest("hex");
  return {
    index,
    id: digest.slice(0, 32),
    host: digest.slice(0, 32),
    originalAt: undefined,
    name: `n${index}`,
    address: `10.0.${index >> 8}.${index & 255}:7440`,
    disk: new MemoryDisk(),
    images: new Map(),
    volumes: new MemoryVolumes(),
    scratch: new MemoryScratch(),
    remoteVolumes: new MemoryRemoteVolumes(),
    disks: new MemoryDiskHost(world.diskLinks, digest.slice(0, 32)),
    keys: { founding: { rootPem: "root", datagramKey: "0".repeat(64) }, changes: [] },
    machine,
    guard: new MemoryGuard({ clock, machine }),
    clock,
    network: new MachineNetwork(),
    routes: new MemoryRoutes(),
    questions: new MemoryDnsQueries(),
    agent: undefined,
    store: undefined,
    life: new AgentRun(),
    isGone: false,
    skewMs: 0,
    syncMs: [0.3, 1.3],
    protocolVersions,
    networks: [],
    traffic: { datagrams: 0, posts: 0, calls: 0, methods: new Set() },
    isPowered: false,
  };
}

/** `/job N` exits with code N after 2 s. All other processes run until they are stopped. */
function programOf(args: readonly string[]): MemoryProgram {
  if (args[0] !== "/job") return waitingProgram;
  return { ...waitingProgram, endsAfterMs: 2_000, exitCode: Number(args[1] ?? 0) };
}
