/** Builds the production agent from a simulated machine's in-memory adapters, as `src/node/compose.ts` does from real ones. */
import { basename, dirname } from "node:path";
import { asCause } from "../../src/model/causes/cause.ts";
import { prepareVmsCommand } from "../../src/model/problems/advice-text.ts";
import { MemoryFabric } from "../../src/adapters/fabrics/memory-fabric.ts";
import { MemoryOverlay } from "../../src/adapters/fabrics/memory-overlay.ts";
import type { MemoryRegistry } from "../../src/adapters/images/memory-image-store.ts";
import { MemoryImageStore, type MemoryImages } from "../../src/adapters/images/memory-image-store.ts";
import { MemoryNameServer } from "../../src/adapters/names/memory-name-server.ts";
import { MemoryProber } from "../../src/adapters/probers/memory-prober.ts";
import { MemoryDisks } from "../../src/adapters/replicated-disks/memory-disks.ts";
import { MemorySnapshots } from "../../src/adapters/volumes/snapshots/memory-snapshots.ts";
import { MemoryCopier } from "../../src/adapters/volumes/memory-copier.ts";
import { causeText } from "../../src/model/causes/cause.ts";
import { MemoryRuntime } from "../../src/adapters/runtimes/memory-runtime.ts";
import { MemoryStore } from "../../src/adapters/stores/memory-store.ts";
import type { MemoryNetwork } from "../../src/adapters/transports/memory-network.ts";
import { MemoryTransport } from "../../src/adapters/transports/memory-transport.ts";
import type { Rng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { formatIpv4 } from "../../src/model/network/ipv4-range.ts";
import type { NodeId } from "../../src/model/ids.ts";
import { pause, type Clock } from "../../src/ports/clock.ts";
import type { Entropy } from "../../src/ports/entropy.ts";
import type { Logger } from "../../src/ports/logger.ts";
import { InviteStore } from "../../src/node/identity/invite-store.ts";
import { Agent } from "../../src/node/agent.ts";
import { FileSeal } from "../../src/node/identity/file-seal.ts";
import { Keyring } from "../../src/node/identity/keyring.ts";
import { guardedTransport } from "./guarded-transport.ts";
import { echoSession } from "./echo.ts";
import { MortalClock, mortalOverlay, mortalTransport, slowRuntime } from "./agent-run.ts";
import type { VirtualClock } from "./virtual-clock.ts";
import { omitUndefined } from "../../src/model/omit-undefined.ts";
import { memoryCsiHost } from "../../src/adapters/csi/memory-csi.ts";
import { MemoryCsiStorage } from "../../src/adapters/csi/memory-csi-storage.ts";
import { MemoryLabels } from "../../src/adapters/volumes/labels/memory-labels.ts";
import { MemorySwaps } from "../../src/adapters/volumes/restore/memory-swaps.ts";
import type { SimulatedNode } from "./simulated-node.ts";
import type { WorldOptions } from "./world-options.ts";

/** The parts of `World` that all agents share. */
interface SharedWorld {
  readonly options: WorldOptions;
  readonly clock: VirtualClock;
  readonly rng: Rng;
  readonly net: MemoryNetwork;
  readonly registry: MemoryRegistry;
  readonly nodes: readonly SimulatedNode[];
  readonly live: readonly SimulatedNode[];
  readonly occurred: Set<string>;
  readonly syncListeners: readonly ((node: SimulatedNode) => void)[];
  readonly runtimeFailures: number;
  readonly sickness: number;
  invitesMade: number;
  trace(line: string): void;
}

const mebibyte = 1024 * 1024;

/** Returns an agent that has not started, and sets `node.store`. The agent dies with the current `node.life`. */
export function composeAgent(world: SharedWorld, node: SimulatedNode, logger: Logger): Agent {
  const { life } = node;
  const entropy: Entropy = { bytes: (length) => Uint8Array.from({ length }, () => world.rng.int(256)) };
  const clock = new MortalClock(node.clock, life, () => node.skewMs, world.options.timersLateMs ?? 0);
  const store = new MemoryStore(
    { disk: node.disk },
    {
      schedule: (flush) => {
        const [least, most] = node.syncMs;
        clock.at(clock.now() + least + world.rng.next() * (most - least), () => {
          flush();
          for (const listener of world.syncListeners) listener(node);
        });
      },
    },
  );
  node.store = store;
  const invites = new InviteStore(store);
  const runtime = slowRuntime(new MemoryRuntime({ machine: node.machine }), clock, life, {
    delayMs: () => 5 + world.rng.next() * 30,
    fails: () => {
      const fails = world.rng.next() < world.runtimeFailures;
      if (!fails) return false;
      world.trace(`runtime failure on ${node.name}`);
      world.occurred.add("runtime failure");
      return true;
    },
  });
  const keyring = new Keyring(
    {
      createAuthority: async () => {
        const key = Buffer.from(entropy.bytes(32)).toString("hex");
        return { rootPem: `root ${key}`, issuingKeyPem: `key ${key}`, datagramKey: key };
      },
      save: async (chain) => {
        await life.within(Promise.resolve());
        if (node.disk.isFull) throw new Error("no space left on device");
        node.keys = chain;
        node.keysChangedAt = world.clock.now();
      },
    },
    node.keys,
  );
  const network = new MemoryTransport(world.net, {
    id: node.id,
    addresses: [node.address],
    machine: node.host,
  });
  const transport = guardedTransport(network, keyring, {
    self: node,
    nodes: world.nodes,
    clock: world.clock,
  });
  const doubles = world.options.doubles;
  const images = new MemoryImageStore({
    registry: world.registry,
    images: node.images,
    architecture: node.architecture,
    imagesAt: (id) => imagesAt(world, id, node, clock),
  });
  const fabric = new MemoryFabric({ network: node.network, routes: node.routes, clock });
  const watchHolds = fabric.holds.watch.bind(fabric.holds);
  fabric.holds.watch = (listener) => watchHolds((id) => life.deliver(() => listener(id)));
  const overlay = mortalOverlay(new MemoryOverlay({ routes: node.routes }), life);
  const prober = new MemoryProber(({ kind }) => ({
    isHealthy: kind !== "starting" && world.rng.next() >= world.sickness,
    detail: asCause("asked"),
  }));
  const zone = world.options.zones?.[node.index - 1];
  const mortal = mortalTransport(transport, life, node.traffic);
  const disks = new MemoryDisks({
    host: node.disks,
    clock,
    filesAt: (path) => node.volumes.filesAt(path),
    putFiles: (path, files) => node.volumes.snapshotAt(dirname(path))?.volumes.set(basename(path), files),
  });
  const copier = new MemoryCopier({ volumes: node.volumes, clock });
  return new Agent(
    {
      transport: doubles?.transport?.(mortal, node) ?? mortal,
      store: doubles?.store?.(store, node) ?? store,
      runtime: doubles?.runtime?.(runtime, node) ?? runtime,
      ...(node.runtimes === undefined ? {} : { detectRuntimes: () => node.runtimes ?? [] }),
      vmMountProblem: () =>
        node.hasOldVirtiofsd === true
          ? causeText("virtiofsd-old", { command: prepareVmsCommand })
          : undefined,
      detectDevices: () => ({ usable: node.cdiDevices ?? [], unusable: new Map(), invalidFiles: [] }),
      guard: node.guard,
      images: doubles?.images?.(images, node) ?? images,
      fabric: doubles?.fabric?.(fabric, node) ?? fabric,
      nameServer: new MemoryNameServer({ questions: node.questions, outside: async () => undefined }),
      overlay: doubles?.overlay?.(overlay, node) ?? overlay,
      machineNetwork: {
        networks: () => node.networks,
        interfaces: () =>
          node.networks.map(({ base, size }) => ({
            link: "eth0",
            address: formatIpv4(base + 1),
            prefixLength: 32 - Math.log2(size),
          })),
        addresses: () => [node.address.replace(/:\d+$/, "")],
        stableAddresses: () => node.stableAddresses ?? [],
        lookUp: async () => undefined,
        isLinked: () => true,
        probeGateways: () => undefined,
      },
      connect: async (_addresses, port) => doubles?.connect?.(port, node) ?? echoSession(port),
      volumes: node.volumes,
      scratch: node.scratch,
      logArchive: node.machine.logArchive,
      remoteVolumes: node.remoteVolumes,
      swaps: (doubles?.swaps ?? ((real) => real))(new MemorySwaps({ ...node, clock })),
      labels: new MemoryLabels(node),
      copier: doubles?.copier?.(copier) ?? copier,
      snapshots: new MemorySnapshots({ volumes: node.volumes, clock }),
      disks: doubles?.disks?.(disks, node) ?? disks,
      csi: memoryCsiHost(
        doubles?.csi?.(node) ?? {
          storage: new MemoryCsiStorage(),
          info: { nodeId: node.name },
          mounts: new Set(),
        },
      ),
      seal: new FileSeal(() => keyring.chain),
      keyring,
      prober: doubles?.prober?.(prober, node) ?? prober,
      clock,
      entropy,
      logger,
      invites: {
        create: async ({ ttlMs, isSingle, id: chosen }) => {
          const madeAtMs = clock.wallMs();
          world.invitesMade += 1;
          const id = chosen ?? world.invitesMade.toString(16).padStart(4, "0").padEnd(32, "0");
          const invite = { id, madeAtMs, expiresAtMs: madeAtMs + ttlMs, once: isSingle };
          return invites.record({ token: "simulated", expiresAtMs: invite.expiresAtMs, made: invite });
        },
        inviteStore: invites,
      },
      disown: (original) => (node.originalAt = original),
      residentBytes: () => 0,
      machineUsage: () => ({
        // A constant load of half a core.
        cpuMicros: clock.now() * 500,
        cpuCount: 2,
        memoryBytes: 1_024 * mebibyte,
        memoryTotalBytes: 4_096 * mebibyte,
      }),
      missingCgroupFeatures: node.readers?.missingCgroupFeatures ?? [],
      machineLoad: () => node.readers?.machineLoad?.(),
      filesystemUsage: async (path) => node.readers?.filesystemUsage?.(path),
      processMetrics: () => [],
    },
    {
      id: node.id,
      name: node.name,
      version: "sim",
      commit: "sim",
      architecture: node.architecture ?? "amd64",
      ...(zone === undefined ? {} : { zone }),
      labels: {},
      addresses: [node.address],
      metricsListen: `[::]:${9440 + world.nodes.indexOf(node)}`,
      capacity: world.options.capacity ?? { cpuMillis: 4_000, memoryBytes: 1_024 * mebibyte },
      fleetPrefix: "fd000001",
      seeds: seedsOf(world, node),
      viewSize: world.options.viewSize,
      testTrialMs: world.options.testTrialMs,
      joinAt: [],
      outboundOnly: node.outboundOnly,
      standbyImages: node.standbyImages ?? "on",
      admittedBy:
        world.options.behindNat !== undefined && node.index > 1 && node.traffic.calls === 0
          ? { address: defined(world.nodes[0], "the first node").address }
          : undefined,
      log: world.options.log,
      pid: node.index,
      failureTimeoutFactor: node.failureTimeoutFactor ?? world.options.failureTimeoutFactor,
      protocolVersions: node.protocolVersions,
      isEncryptionOff: node.isEncryptionOff === true,
      ...omitUndefined({ replicaRange: node.replicaRange, policy: node.policy }),
      ...(node.neverRecovers !== true && omitUndefined({ recoverAfterMs: world.options.recoverAfterMs })),
    },
  );
}

/**
 * Returns the peers that a starting node contacts: all other nodes that are not gone. A real node that
 * joins through one peer also learns of all others. The first node gets no peers, and creates the fleet.
 */
function seedsOf(world: SharedWorld, node: SimulatedNode): { id: NodeId; addresses: string[] }[] {
  if (node.index === 1 || node.isApart === true) return [];
  const others = world.nodes.filter((other) => other !== node && !other.isGone && other.isApart !== true);
  const reachable = others.filter(({ index }) => world.options.behindNat?.includes(index) !== true);
  // With partial views, a joining node gets a few live members, and finds its neighbours by itself.
  const seeds =
    world.options.viewSize === undefined
      ? reachable
      : reachable.filter(({ agent }) => agent !== undefined).slice(-3);
  return seeds.map(({ id, address }) => ({ id, addresses: [address] }));
}

/** Returns the images that `reader` can copy from a node. The delay lets faults interrupt a copy. */
async function imagesAt(
  world: SharedWorld,
  id: string,
  reader: SimulatedNode,
  clock: Clock,
): Promise<MemoryImages | undefined> {
  await pause(clock, 200);
  return world.net.isConnected(reader.id, id) ? world.live.find((one) => one.id === id)?.images : undefined;
}
