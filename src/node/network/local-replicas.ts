/**
 * The network's view of this node's replicas. The data comes from the promise table, which learns of changes
 * before any leader does.
 */
import type { Instant } from "../../core/machine.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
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

/** The data of a replica that depends only on its terms and its address. */
interface Replica {
  readonly key: string;
  readonly namespace: string;
  readonly ipv4: string | undefined;
  readonly ipv6: string;
  /** Undefined if the replica uses the host's resolvers. */
  readonly resolvers: OwnResolvers | undefined;
  readonly ports: readonly { readonly key: string; readonly place: HostPort }[];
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
  readonly #byTerms = new WeakMap<PromiseTerms, Replica>();
  #replicas: readonly Replica[] = [];
  /** Both are built on first use after a change. */
  #byAddress: ReadonlyMap<string, Replica> | undefined;
  #publishedPorts: ReadonlyMap<DeploymentId, readonly HostPort[]> | undefined;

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
    if (this.#publishedPorts !== undefined) return this.#publishedPorts;
    const places = new Map<DeploymentId, HostPort[]>();
    for (const { deployment, place } of this.#seenPorts.values())
      places.getOrInsert(deployment, []).push(place);
    return (this.#publishedPorts = places);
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
    return this.#replicaAt(address)?.namespace;
  }

  /**
   * Returns the upstream resolvers of the replica with this address. Undefined means the host's resolvers.
   */
  resolversAt(address: string): OwnResolvers | undefined {
    return this.#replicaAt(address)?.resolvers;
  }

  /** Returns whether this node has a replica in the namespace. */
  hasNamespace(namespace: string): boolean {
    return this.#replicas.some((one) => one.namespace === namespace);
  }

  /**
   * Re-reads the promise table. Returns the deployments whose ready local replicas changed, or that started
   * or stopped running on every node. A deployment for which `isDeleted` holds gets no grace period.
   */
  refresh(now: Instant, isDeleted?: (deployment: DeploymentId) => boolean): ReadonlySet<DeploymentId> {
    const ready = new Set<string>();
    const everywhere = new Set<DeploymentId>();
    const replicas: Replica[] = [];
    this.#seenAt.forEach((seenAt, deployment) => {
      if (now >= seenAt + rememberedMs || isDeleted?.(deployment) === true) this.#seenAt.delete(deployment);
    });
    for (const { terms, report, cohort } of this.#promiseTable.entries()) {
      const { deployment } = terms;
      if (report.phase === "stopped") continue;
      this.#seenAt.set(deployment, now);
      const replica = this.#replicaOf(terms, report.network?.ipv4);
      replicas.push(replica);
      for (const { key, place } of replica.ports) {
        if (!this.#seenPorts.has(key)) this.#publishedPorts = undefined;
        this.#seenPorts.set(key, { deployment, place, seenAt: now });
      }
      if (report.phase !== "running" || !report.ready) continue;
      ready.add(replica.key);
      if (isEverywhere(cohort.place)) everywhere.add(deployment);
    }
    this.#seenPorts.forEach(({ seenAt }, key) => {
      if (now < seenAt + rememberedMs) return;
      this.#seenPorts.delete(key);
      this.#publishedPorts = undefined;
    });
    const changed = [...ready.symmetricDifference(this.#ready)];
    const placementChanged = everywhere.symmetricDifference(this.#everywhere);
    this.#ready = ready;
    this.#everywhere = everywhere;
    this.#replicas = replicas;
    this.#byAddress = undefined;
    return new Set(changed.map((key) => key.slice(0, key.indexOf("/")))).union(placementChanged);
  }

  #replicaAt(address: string): Replica | undefined {
    this.#byAddress ??= new Map(
      this.#replicas.flatMap((one) => [one.ipv6, one.ipv4 ?? one.ipv6].map((own) => [own, one] as const)),
    );
    return this.#byAddress.get(address);
  }

  #replicaOf(terms: PromiseTerms, ipv4: string | undefined): Replica {
    const known = this.#byTerms.get(terms);
    if (known !== undefined && known.ipv4 === ipv4) return known;
    const { deployment, namespace, template } = terms;
    const addresses = resolversOf(template);
    const replica = {
      key: `${deployment}/${terms.replica}`,
      namespace,
      ipv4,
      ipv6: replicaAddress(this.#fleetPrefix, deployment, terms.replica),
      resolvers: addresses && { client: `${namespace}/${template.oneOff?.from ?? terms.name}`, addresses },
      ports: claimedPlaces(portsOf(template)).map((place) => ({
        key: `${deployment} ${formatHostPort(place)} ${place.local}`,
        place,
      })),
    };
    this.#byTerms.set(terms, replica);
    return replica;
  }
}
