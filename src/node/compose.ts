/** The composition root: builds an agent from the real adapters. */
import { statfsSync, realpathSync } from "node:fs";
import { availableParallelism, homedir, totalmem } from "node:os";
import { join, resolve } from "node:path";
import { CniFabric } from "../adapters/fabrics/cni/cni-fabric.ts";
import { pluginDirectories, readCniNetwork } from "../adapters/fabrics/cni/cni-network.ts";
import { CniPlugins } from "../adapters/fabrics/cni/cni-plugins.ts";
import { machineNetwork } from "../adapters/fabrics/host/kernel/host-networks.ts";
import { HostFabric, hostFabricDefaults } from "../adapters/fabrics/host/host-fabric.ts";
import { HostOverlay, hostOverlayDefaults } from "../adapters/fabrics/host/host-overlay.ts";
import { interfacePrefix, wireguardLink } from "../adapters/fabrics/host/kernel-names.ts";
import { HostNameServer, hostNameServerDefaults } from "../adapters/names/host-name-server.ts";
import {
  OciImageStore,
  ociImageStoreDefaults,
  type OciImageStorePorts,
} from "../adapters/images/oci/oci-image-store.ts";
import { openCgroupParent } from "../adapters/runtimes/monitored/cgroups/cgroup-parent.ts";
import { missingCgroupFeatures, readCgroupTree } from "../adapters/runtimes/monitored/cgroups/cgroups.ts";
import { openHelperScope, type HelperScope } from "../adapters/runtimes/monitored/cgroups/helper-scope.ts";
import { systemdDefaults } from "../adapters/runtimes/monitored/cgroups/systemd-scope.ts";
import { ProcessGuard } from "../adapters/runtimes/guard/process-guard.ts";
import type { PreparedMachine, PrepareOptions } from "../adapters/runtimes/vm/prepare/prepare-machine.ts";
import { DiskSpace } from "../adapters/images/oci/disk-space.ts";
import {
  deleteLogArchive,
  FileLogArchive,
  fileLogArchiveDefaults,
} from "../adapters/runtimes/log-archive/file-log-archive.ts";
import { openRuntimes } from "../adapters/runtimes/open-runtimes.ts";
import { openDisks } from "../adapters/replicated-disks/open-disks.ts";
import { NetworkProber } from "../adapters/probers/network-prober.ts";
import { openVolumes } from "../adapters/volumes/local-copier.ts";
import { SqliteStore } from "../adapters/stores/sqlite-store.ts";
import { boundedLog } from "../adapters/system/bounded-log.ts";
import { errorLines } from "../adapters/system/error-lines.ts";
import { LineLogger } from "../adapters/system/line-logger.ts";
import { readMachineUsage } from "../adapters/system/machine-usage.ts";
import { ProcessMetrics } from "../adapters/system/process-metrics.ts";
import { adoptTcp, connectTcp } from "../adapters/system/tcp-connection.ts";
import { SystemClock } from "../adapters/system/system-clock.ts";
import { SystemEntropy } from "../adapters/system/system-entropy.ts";
import { parseAddress } from "../adapters/transports/tls/address.ts";
import { requestJoin } from "../adapters/transports/tls/tls-join.ts";
import { TlsTransport } from "../adapters/transports/tls/tls-transport.ts";
import { logsToJournal } from "../linux/journal.ts";
import { migrate } from "../migrations/migrate.ts";
import { fleetPrefix } from "../model/network/address.ts";
import { parseIpv4Range } from "../model/network/ipv4-range.ts";
import { protocolVersions } from "../model/fleet/protocol.ts";
import { shortId } from "../model/ids.ts";
import type { Resources } from "../model/deployment/spec.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { Ages } from "./turn/ages.ts";
import { scheduleDiskReserve } from "./turn/store-reserve.ts";
import { StoreError } from "../ports/store.ts";
import type { Logger } from "../ports/logger.ts";
import { Agent } from "./agent.ts";
import type { AgentPorts } from "./agent-ports.ts";
import {
  cloneMessage,
  markIdentityAsClone,
  fingerprintOf,
  deleteIdentity,
  issuerOf,
} from "./identity/identity.ts";
import { createInvite } from "./identity/invite.ts";
import { JoinService } from "./identity/join.ts";
import { FileSeal } from "./identity/file-seal.ts";
import { identityFor, type PendingFleet, type OwnIdentity } from "./identity/own-identity.ts";
import type { Keyring } from "./identity/keyring.ts";
import { openKeyring } from "./identity/own-keyring.ts";
import { InviteStore } from "./identity/invite-store.ts";
import { readRestored, type SavedDeployment } from "./identity/pending-restore.ts";
import { restoreFleet } from "./cohorts/restore-fleet.ts";
import type { NodeApi } from "./node-api.ts";
import type { NodeOptions } from "./options.ts";
import { logDefaults } from "./log-options.ts";
import { StoredPort } from "../adapters/fabrics/host/wireguard/wireguard-port.ts";
import { wireguardProblem } from "../adapters/fabrics/host/wireguard/preflight.ts";
import { startProblem, storeProblem } from "./start-problem.ts";
import { runtimeDetector } from "../adapters/runtimes/detect-runtimes.ts";
import { KernelRemoteVolumes } from "../adapters/remote-volumes/kernel-remote-volumes.ts";
import { localCsiHost } from "../adapters/csi/local-csi-host.ts";

export { missingForCopies, unusableForCopies } from "../adapters/replicated-disks/qemu/requirements.ts";
export { missingCgroupFeatures, readCgroupTree };
export { probeCrun } from "../adapters/runtimes/oci/security/crun-probe.ts";
export { hasWorkloads } from "../adapters/runtimes/monitored/cgroups/helper-processes.ts";
import { writableMountProblem } from "../adapters/runtimes/vm/host/virtiofsd-program.ts";
export { missingByRuntime } from "../adapters/runtimes/detect-runtimes.ts";
import { LocalScratch } from "../adapters/scratch/local-scratch.ts";
import { LocalLabels } from "../adapters/volumes/labels/local-labels.ts";
import { LocalSwaps } from "../adapters/volumes/restore/local-swaps.ts";
import { machineLoadReader } from "../adapters/system/machine-load.ts";
import { readFilesystemUsage } from "../adapters/system/filesystem-usage.ts";
import { connectLoopback } from "../adapters/fabrics/host/loopback-socket.ts";
import { cdiInventory } from "../adapters/runtimes/oci/cdi/registry.ts";

export interface RunningNode {
  readonly api: NodeApi;
  /** The agent's logger, for use by its API and metrics servers. */
  readonly logger: Logger;
  /** The names of the node's systemd scopes. Undefined without systemd. */
  readonly scopes: HelperScope["units"] | undefined;
  /** Resolves when the agent has stopped on its own, for example after `down`. */
  readonly closed: Promise<void>;
  /** Stops the agent. Containers keep running. Idempotent. */
  close(): Promise<void>;
  /**
   * Like `close`, for a caller whose own startup fails after the node has started. If this start created a
   * new fleet, also deletes its identity, which would otherwise keep the machine from joining another fleet.
   */
  undo(): Promise<void>;
}

/** Fraction of the machine's memory that is available to replicas. The rest is reserved for the system. */
const memoryShare = 0.9;
/** Share of the data file system that replicas may reserve by default. */
const diskShare = 0.9;

const firstExchangeMs = 2_000;

/** The CPU architecture, under the name that image indexes and Go use. */
const architecture = process.arch === "x64" ? "amd64" : process.arch;

/**
 * Starts a node. The node resumes its existing membership, joins a fleet, or becomes the first member of a
 * new fleet (`fleet`, if given). Rejects with ProblemError.
 */
export async function startNode(options: NodeOptions, fleet?: PendingFleet): Promise<RunningNode> {
  const clock = new SystemClock();
  const logger = new LineLogger(
    { clock, write: boundedLog(errorLines(Bun.stderr.writer()), options.dataDirectory) },
    {
      level: options.logLevel,
      format: options.logFormat,
      hasPriorities: logsToJournal(process.env),
      fields: { node: options.name },
    },
  );
  // Open and lock the local database first, so that two agents cannot both create an identity.
  const store = openStore(options.dataDirectory);
  let logArchive: FileLogArchive | undefined;
  try {
    await migrate(store);
    const { isFounder, ...own } = await identityFor(
      { dial: requestJoin, logger, wireguardProblem },
      options,
      fleet,
    );
    const processMetrics = new ProcessMetrics();
    const groups = await openCgroups(logger, options, shortId(own.identity.id));
    logArchive = openLogArchive({ clock, logger, store }, options, shortId(own.identity.id));
    const agent = compose(options, {
      logArchive,
      clock,
      logger,
      store,
      ...own,
      processMetrics,
      cgroupParent: groups.group,
    });
    const { version, commit, dataDirectory } = options;
    const restored = readRestored(dataDirectory);
    let shouldDeleteIdentity = isFounder;
    const forgetFleet = (): void => {
      if (shouldDeleteIdentity) deleteIdentity(dataDirectory);
    };
    try {
      await agent.start();
    } catch (error) {
      forgetFleet();
      throw error;
    }
    if (restored !== undefined) {
      // This start restores a backup. Restored deployments keep running even if the start fails, so keep the
      // identity: the next start then resumes the restore.
      shouldDeleteIdentity = false;
      const restore = (one: SavedDeployment) => agent.deployments.restore(one);
      const restoring = {
        clock,
        logger,
        restore,
        addSearchAddresses: (at: readonly string[]) => agent.fleet.addFormerAddresses(at),
      };
      await restoreFleet(
        {
          ...restoring,
          access: agent.access,
          quotas: agent.quotas,
          stores: agent.stores,
          documents: agent.documents,
        },
        restored,
        dataDirectory,
      ).catch(async (error: unknown) => {
        await agent.close();
        throw error;
      });
    }
    // The output of `muster up` says whether the fleet has accepted this node's record.
    if (own.admittedBy !== undefined) await agent.firstExchange(firstExchangeMs);
    logger.info("agent started", { version, commit, pid: process.pid, dataDirectory });
    const cancelReserve = scheduleDiskReserve({ clock, logger, store });
    const close = async (): Promise<void> => {
      cancelReserve();
      processMetrics.close();
      await agent.close();
      await logArchive?.close();
      await groups.close();
      if (agent.shouldForget) await forgetMembership(dataDirectory);
      logger.info("agent stopped");
    };
    return {
      api: agent,
      logger,
      scopes: groups.scopes,
      closed: agent.closed,
      close,
      undo: () => close().then(forgetFleet),
    };
  } catch (error) {
    await logArchive?.close();
    await store.close();
    throw startProblem(error, options);
  }
}

/** Opens the cgroups of the containers and of the helper processes. */
async function openCgroups(log: Logger, { cgroupParent, dataDirectory }: NodeOptions, node: string) {
  const containers = await openCgroupParent({ log }, { ...systemdDefaults, node, chosen: cgroupParent });
  const helpers = await openHelperScope(
    { log },
    {
      ...systemdDefaults,
      node,
      dataDirectory,
      containersUnit: containers.unit,
      cgroupParent: containers.group,
      wireguardLink: wireguardLink(node),
      holderPath: holderPathOf(dataDirectory),
    },
  );
  const close = async (): Promise<void> => {
    containers.close();
    await helpers?.close();
  };
  return { group: containers.group, scopes: helpers?.units, close };
}

function holderPathOf(dataDirectory: string): string {
  return join(dataDirectory, "network", "questions");
}

/**
 * Deletes this machine's keys and its stored fleet state. Throws ProblemError if an agent is running on the
 * directory.
 */
export async function forgetMembership(dataDirectory: string): Promise<void> {
  const store = openStore(dataDirectory);
  try {
    // Delete the keys last. They are how a membership is detected, so a retry after an interruption would
    // otherwise skip the remaining files.
    await deleteLogArchive(join(dataDirectory, "containers"));
    store.removeFiles();
    deleteIdentity(dataDirectory);
  } finally {
    await store.close();
  }
}

/** Prepares this machine for `runtime: vm`. Requires root. */
export async function prepareVms(options: PrepareOptions): Promise<PreparedMachine> {
  const { prepareMachine } = await import("../adapters/runtimes/vm/prepare/prepare-machine.ts");
  return prepareMachine(options);
}

export { blockingFirewallChains } from "../adapters/fabrics/host/kernel/packet-filter.ts";

/** Returns the UDP ports that receive overlay traffic from other machines. */
export function tunnelPortsOf(dataDirectory: string): { readonly plain: number; readonly encrypted: number } {
  const encrypted = new StoredPort(join(dataDirectory, "network", "wireguard-port")).number;
  return { plain: hostOverlayDefaults.port, encrypted };
}

interface Parts extends Omit<OwnIdentity, "isFounder"> {
  readonly clock: SystemClock;
  readonly logger: Logger;
  readonly store: SqliteStore;
  readonly logArchive: FileLogArchive;
  readonly processMetrics: ProcessMetrics;
  /** Parent cgroup of all containers. */
  readonly cgroupParent: string;
}

function openGuard(
  { dataDirectory, selfCommand }: NodeOptions,
  { logger, identity, cgroupParent }: Parts,
): ProcessGuard {
  return new ProcessGuard(
    { log: logger },
    {
      pathPrefix: `/run/muster-${shortId(identity.id)}.`,
      copiesDirectory: join(realpathSync(dataDirectory), "copies"),
      command: [...selfCommand, "internal-guard"],
      cgroupParent,
    },
  );
}

function volumesOf({ dataDirectory, selfCommand }: NodeOptions) {
  const withChild = (name: string) => ({
    root: join(dataDirectory, "volumes"),
    command: [...selfCommand, name],
  });
  return {
    ...openVolumes(withChild("internal-move")),
    swaps: new LocalSwaps(withChild("internal-swap")),
    labels: new LocalLabels(withChild("internal-label")),
  };
}

function compose(options: NodeOptions, parts: Parts): Agent {
  const replicaRange = parseIpv4Range(options.replicaRange ?? "");
  const { clock, logger, store, identity, seeds, processMetrics, cgroupParent, logArchive } = parts;
  const { dataDirectory, refuseImages, refuseNamespaces, refuseAccess, refuseRuntimes } = options;
  const entropy = new SystemEntropy();
  // The transport needs the agent to answer join requests, but is created before it. `agent` is set below.
  const lateBound: { agent?: Agent } = {};
  const { transport, keyring, invites } = openTransport(options, parts, () => lateBound.agent);
  const names = new HostNameServer(
    { clock, log: logger },
    { ...hostNameServerDefaults, holderPath: holderPathOf(dataDirectory) },
  );
  const runtime = openRuntimes({ clock, log: logger }, { ...options, cgroupParent, logArchiver: logArchive });
  const agent = new Agent(
    {
      transport,
      store,
      clock,
      entropy,
      logger,
      runtime,
      logArchive,
      detectRuntimes: runtimeDetector(logger, options),
      detectDevices: cdiInventory,
      vmMountProblem: () => writableMountProblem(options.vmDir),
      guard: openGuard(options, parts),
      images: imagesOf(options, parts, { entropy, pruneDerived: () => runtime.prune() }),
      ...networkOf(options, { clock, logger, names, key: shortId(identity.id) }),
      nameServer: names,
      machineNetwork,
      connect: (addresses, port, namespace) =>
        connectTcp(addresses, port).catch((error: unknown) =>
          namespace === undefined ? Promise.reject(error) : connectLoopback(namespace, port).then(adoptTcp),
        ),
      csi: localCsiHost(dataDirectory),
      ...volumesOf(options),
      scratch: new LocalScratch(join(dataDirectory, "scratch")),
      remoteVolumes: new KernelRemoteVolumes({
        dataDirectory,
        command: [...options.selfCommand, "internal-mount"],
      }),
      disks: openDisks(join(dataDirectory, "copies")),
      prober: new NetworkProber(),
      seal: new FileSeal(() => keyring.chain),
      keyring,
      invites: {
        inviteStore: invites,
        create: (wanted) =>
          invites.record(
            createInvite(issuerOf(identity, keyring.chain), {
              ...wanted,
              addresses: transport.addresses(),
              nowMs: clock.wallMs(),
            }),
          ),
      },
      disown: (original) => {
        logger.error(cloneMessage(dataDirectory, original));
        markIdentityAsClone(dataDirectory, original);
      },
      residentBytes: () => process.memoryUsage.rss(),
      processMetrics: () => [...processMetrics.families(), ...logArchive.metrics()],
      ...usageReaders(clock, dataDirectory),
    },
    {
      id: identity.id,
      name: options.name,
      version: options.version,
      commit: options.commit,
      architecture,
      protocolVersions,
      testTrialMs: Number(process.env["TEST_MUSTER_TRIAL_MS"]) || undefined,
      ...omitUndefined({ zone: options.zone }),
      labels: options.labels,
      ...omitUndefined({ recoverAfterMs: options.recoverAfterMs }),
      failureTimeoutFactor: options.failureTimeoutFactor,
      layerSharing: options.layerSharing,
      standbyImages: options.standbyImages,
      policy: { refuseImages, refuseNamespaces, refuseAccess, refuseRuntimes },
      addresses: transport.addresses(),
      ...omitUndefined({ metricsListen: options.metricsListen }),
      capacity: capacityOf(options),
      fleetPrefix: fleetPrefix(fingerprintOf(identity.chain.founding.rootPem)),
      ...omitUndefined({ replicaRange }),
      isEncryptionOff: options.encryption === "off",
      seeds,
      viewSize: identity.viewSize,
      admittedBy: parts.admittedBy,
      outboundOnly: options.outboundOnly,
      isWebSocketOnly: options.webSocket?.isOnly,
      joinAt: options.join,
      log: logDefaults,
      awaitsEdge: true,
      pid: process.pid,
    },
  );
  lateBound.agent = agent;
  return agent;
}

function openLogArchive(
  ports: Pick<Parts, "clock" | "logger" | "store">,
  options: NodeOptions,
  node: string,
): FileLogArchive {
  const { imageDiskHighPercent: diskHighPercent, imageDiskLowPercent: diskLowPercent } = options;
  const root = join(options.dataDirectory, "containers");
  const disk = new DiskSpace(root, { diskHighPercent, diskLowPercent });
  const ages = new Ages(ports, "old-logs");
  return new FileLogArchive(
    {
      clock: ports.clock,
      log: ports.logger,
      wouldOverflow: (bytes) => disk.wouldOverflow(bytes),
      agesOf: (keys) => ages.of(keys, (key) => ({ key })),
    },
    { ...fileLogArchiveDefaults, root, node, ageMaxMs: options.oldLogsAgeMs, bytesMax: options.oldLogsBytes },
  );
}

function usageReaders(clock: SystemClock, dataDirectory: string) {
  // The test suite saturates its machine. The name lacks the prefix MUSTER_, which is reserved for settings.
  const ignoresLoad = process.env["TEST_MUSTER_IGNORE_LOAD"] === "1";
  return {
    machineUsage: readMachineUsage,
    missingCgroupFeatures: missingCgroupFeatures(readCgroupTree()),
    machineLoad: ignoresLoad ? () => undefined : machineLoadReader(() => clock.now()),
    filesystemUsage: (path: string) => readFilesystemUsage(resolve(dataDirectory, path)),
  };
}

function imagesOf(
  options: NodeOptions,
  { clock, logger, logArchive }: Parts,
  more: Pick<OciImageStorePorts, "entropy" | "pruneDerived">,
): OciImageStore {
  const ports = { ...more, clock, log: logger, dropLogs: (bytes: number) => logArchive.trim(bytes) };
  return new OciImageStore(ports, {
    ...ociImageStoreDefaults,
    root: join(options.dataDirectory, "images"),
    platform: { os: "linux", architecture },
    plainHttpRegistries: options.plainHttpRegistries,
    mirrors: options.registryMirrors,
    diskHighPercent: options.imageDiskHighPercent,
    diskLowPercent: options.imageDiskLowPercent,
    credentialsPath: join(process.env["DOCKER_CONFIG"] ?? join(homedir(), ".docker"), "config.json"),
    unpackCommand: [...options.selfCommand, "internal-unpack"],
    registryCommand: [...options.selfCommand, "internal-registry"],
  });
}

/** Creates the transport that serves fleet members and joining machines. */
function openTransport(
  options: NodeOptions,
  { clock, logger, store, identity }: Parts,
  agentNow: () => Agent | undefined,
): { readonly transport: TlsTransport; readonly keyring: Keyring; readonly invites: InviteStore } {
  const invites = new InviteStore(store);
  const { keyring, keys } = openKeyring(identity, options.dataDirectory);
  const joins = new JoinService(
    {
      wallMs: () => clock.wallMs(),
      seeds: () => [
        { id: identity.id, addresses: transport.addresses() },
        ...(agentNow()?.livePeers() ?? []),
      ],
      inviteStore: invites,
      isTakenBack: async (id) => (await agentNow()?.fleet.invites.isRevoked(id)) ?? false,
      isInDoubt: async (invite) => (await agentNow()?.fleet.invites.isInDoubt(invite)) ?? false,
      chain: () => keyring.chain,
      refusal: (isWebSocketOnly) => agentNow()?.joinRefusal(isWebSocketOnly),
      wireguardProblem,
      allowsPlain: () => agentNow()?.allowsPlainTraffic ?? options.encryption === "off",
      isInUse: (version) => agentNow()?.discovery.behind(version).length === 0,
    },
    { identity, name: options.name },
  );
  const transport = new TlsTransport(
    { logger, join: async (request) => joins.admit(request) },
    {
      identity,
      keys: keys(),
      listen: options.webSocket?.isOnly === true ? [] : [options.listen],
      webSocket: options.webSocket,
      advertise: options.advertise === undefined ? [] : [options.advertise],
      inwardInterfaces: interfacePrefix,
    },
  );
  // This keyring listener must be the first, because the others use the transport to announce the key change.
  keyring.listen(() => transport.changeKeys(keys()));
  return { transport, keyring, invites };
}

/** Returns the node's capacity: the configured values, or else the machine's resources. */
function capacityOf({ cpuMillis, memoryBytes, diskBytes, dataDirectory }: NodeOptions): Resources {
  const { blocks, bsize } = statfsSync(dataDirectory);
  return {
    cpuMillis: cpuMillis ?? availableParallelism() * 1_000,
    memoryBytes: memoryBytes ?? Math.floor(totalmem() * memoryShare),
    diskBytes: diskBytes ?? Math.floor(blocks * bsize * diskShare),
  };
}

/** Creates the replica network of this machine, and the overlay that connects it to other machines. */
function networkOf(
  options: NodeOptions,
  {
    clock,
    logger,
    names,
    key,
  }: Pick<Parts, "clock" | "logger"> & { readonly names: HostNameServer; readonly key: string },
): Pick<AgentPorts, "fabric" | "overlay"> {
  const { cniNetwork, dataDirectory, encryption, serviceRange } = options;
  const statePath = join(dataDirectory, "network");
  const host = new HostFabric(
    { clock, log: logger, names },
    { ...hostFabricDefaults, statePath, key, routing: options.routing, closedPorts: closedPorts(options) },
  );
  const overlay = new HostOverlay(
    { clock, log: logger, fabric: host.managed },
    { ...hostOverlayDefaults, statePath, key, encryption, serviceRange },
  );
  const directories = process.env["CNI_PATH"]?.split(":") ?? pluginDirectories;
  const fabric = new CniFabric(
    { fabric: host, plugins: new CniPlugins(directories), log: logger },
    {
      statePath: join(dataDirectory, "cni"),
      network: cniNetwork === undefined ? undefined : readCniNetwork(cniNetwork, directories),
    },
  );
  return { fabric, overlay };
}

/** Returns the ports of this node that its replicas must not reach. */
function closedPorts({ listen, webSocket }: NodeOptions): readonly number[] {
  const ports = [listen, webSocket?.listen ?? listen].map((address) => parseAddress(address)?.port ?? 0);
  return [...new Set(ports)].filter((port) => port !== 0);
}

function openStore(dataDirectory: string): SqliteStore {
  try {
    return SqliteStore.open(dataDirectory);
  } catch (error) {
    throw error instanceof StoreError ? storeProblem(error, dataDirectory) : error;
  }
}

export { cdiInventory, writableMountProblem };
