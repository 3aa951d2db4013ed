/**
 * The network's view of this node's replicas. The data comes from the promise table, which learns of changes
 * before any leader does.
 */
import type { Instant } from "../../core/machine.ts";
import type { DeploymentId, DeploymentName } from "../../model/ids.ts";
import { replicaAddress } from "../../model/network/address.ts";
import type { DeploymentEndpoints } from "../../model/network/endpoints.ts";
import { claimedPlaces } from "../../model/network/port-claims.ts";
import { formatHostPort, type HostPort } from "../../model/network/host-port.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";
import { portsOf, resolversOf } from "../../model/deployment/template.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";

/**
 * How long a replica is remembered after it stops. This is longer than it takes to stop a replica and start
 * its replacement.
 */
const rememberedMs = 60_000;

interface SeenPort {
  readonly deployment: DeploymentId;
  readonly place: HostPort;
  readonly seenAt: Instant;
}

export interface OwnResolvers {
  /** The deployment whose network permissions the replica has. */
  readonly client: DeploymentName;
  readonly addresses: readonly string[];
}

export class OwnReplicas {
  readonly #promiseTable: Pick<PromiseTableDriver, "entries">;
  readonly #fleetPrefix: string;
  #ready: ReadonlySet<string> = new Set();
  #everywhere: ReadonlySet<DeploymentId> = new Set();
  /** The time at which each deployment last had a replica on this node. */
  readonly #seenAt = new Map<DeploymentId, Instant>();
  readonly #seenPorts = new Map<string, SeenPort>();
  #namespaces: ReadonlyMap<string, string> = new Map();
  /**
   * The custom DNS resolvers of replicas, by replica address. Replicas that use the host's resolvers have no
   * entry.
   */
  #resolvers: ReadonlyMap<string, OwnResolvers> = new Map();

  constructor(promiseTable: Pick<PromiseTableDriver, "entries">, fleetPrefix: string) {
    this.#promiseTable = promiseTable;
    this.#fleetPrefix = fleetPrefix;
  }

  /**
   * The deployments that have a replica on this node, running or not, or recently had one. The grace period
   * covers the gap while a replica is replaced.
   */
  get deployments(): ReadonlySet<DeploymentId> {
    return new Set(this.#seenAt.keys());
  }

  /** The fixed ports that the current and recent replicas on this node publish. */
  get publishedPorts(): ReadonlyMap<DeploymentId, readonly HostPort[]> {
    const groups = Map.groupBy(this.#seenPorts.values(), ({ deployment }) => deployment);
    return new Map([...groups].map(([deployment, seen]) => [deployment, seen.map(({ place }) => place)]));
  }

  /** Returns the deployments that are private according to a promise that is newer than their endpoints. */
  privateDeployments(
    endpointsOf: (id: DeploymentId) => DeploymentEndpoints | undefined,
  ): readonly DeploymentName[] {
    return [...this.#promiseTable.entries()].flatMap(({ terms, cohort, report }) => {
      const { epoch = 0, index = 0 } = endpointsOf(terms.deployment) ?? {};
      const isNewer = (cohort.epoch - epoch || (cohort.asOf ?? 0) - index) > 0;
      return cohort.private && isNewer && report.phase !== "stopped"
        ? [`${terms.namespace}/${terms.name}`]
        : [];
    });
  }

  isReady(deployment: DeploymentId, replica: number): boolean {
    return this.#ready.has(`${deployment}/${replica}`);
  }

  /** Returns whether the deployment has a ready replica here and runs one replica on every node. */
  isEverywhere(deployment: DeploymentId): boolean {
    return this.#everywhere.has(deployment);
  }

  /** Returns the namespace of the replica with this address. */
  namespaceAt(address: string): string | undefined {
    return this.#namespaces.get(address);
  }

  /**
   * Returns the upstream resolvers of the replica with this address. Undefined means the host's resolvers.
   */
  resolversAt(address: string): OwnResolvers | undefined {
    return this.#resolvers.get(address);
  }

  /** Returns whether this node has a replica in the namespace. */
  hasNamespace(namespace: string): boolean {
    return this.#namespaces.values().some((one) => one === namespace);
  }

  /**
   * Re-reads the promise table. Returns the deployments whose ready local replicas changed, or that started
   * or stopped running on every node. A deployment for which `isDeleted` holds gets no grace period.
   */
  refresh(now: Instant, isDeleted?: (deployment: DeploymentId) => boolean): ReadonlySet<DeploymentId> {
    const ready = new Set<string>();
    const everywhere = new Set<DeploymentId>();
    const namespaces = new Map<string, string>();
    const resolvers = new Map<string, OwnResolvers>();
    for (const [deployment, seenAt] of this.#seenAt)
      if (now >= seenAt + rememberedMs || isDeleted?.(deployment) === true) this.#seenAt.delete(deployment);
    for (const { terms, report, cohort } of this.#promiseTable.entries()) {
      const { deployment, replica, namespace } = terms;
      if (report.phase === "stopped") continue;
      this.#seenAt.set(deployment, now);
      for (const place of claimedPlaces(portsOf(terms.template)))
        this.#seenPorts.set(`${deployment} ${formatHostPort(place)} ${place.local}`, {
          deployment,
          place,
          seenAt: now,
        });
      const ipv6 = replicaAddress(this.#fleetPrefix, deployment, replica);
      const own = resolversOf(terms.template);
      const client = `${namespace}/${terms.template.oneOff?.from ?? terms.name}`;
      for (const address of report.network === undefined ? [ipv6] : [ipv6, report.network.ipv4]) {
        namespaces.set(address, namespace);
        if (own !== undefined) resolvers.set(address, { client, addresses: own });
      }
      if (report.phase !== "running" || !report.ready) continue;
      ready.add(`${deployment}/${replica}`);
      if (isEverywhere(cohort.place)) everywhere.add(deployment);
    }
    for (const [key, { seenAt }] of this.#seenPorts)
      if (now >= seenAt + rememberedMs) this.#seenPorts.delete(key);
    const changed = [...ready.symmetricDifference(this.#ready)];
    const placementChanged = everywhere.symmetricDifference(this.#everywhere);
    this.#ready = ready;
    this.#everywhere = everywhere;
    this.#namespaces = namespaces;
    this.#resolvers = resolvers;
    return new Set(changed.map((key) => key.slice(0, key.indexOf("/")))).union(placementChanged);
  }
}
