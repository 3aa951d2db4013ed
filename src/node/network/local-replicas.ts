/**
 * The network's view of this node's replicas. The data comes from the promise table, which learns of changes
 * before any leader does.
 */
import type { Instant } from "../../core/machine.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import type { DeploymentId, DeploymentName, PromiseId } from "../../model/ids.ts";
import { replicaAddress } from "../../model/network/address.ts";
import type { DeploymentEndpoints } from "../../model/network/endpoints.ts";
import { claimedPlaces } from "../../model/network/port-claims.ts";
import type { HostPort } from "../../model/network/host-port.ts";
import { isEverywhere } from "../../model/scheduling/constraints.ts";
import { portsOf, resolversOf } from "../../model/deployment/template.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";

/**
 * How long a replica is remembered after it stops. This is longer than it takes to stop a replica and start
 * its replacement.
 */
const rememberedMs = 60_000;

interface Replica {
  readonly terms: PromiseTerms;
  readonly ipv6: string;
  ipv4: string | undefined;
  isReady: boolean;
  isEverywhere: boolean;
}

/** A replica that has stopped, or whose terms have changed. */
interface RecentReplica {
  readonly deployment: DeploymentId;
  readonly ports: readonly HostPort[];
  readonly until: Instant;
}

export interface ReplicaChanges {
  /** The deployments whose ready local replicas changed, or that started or stopped running on every node. */
  readonly changed: ReadonlySet<DeploymentId>;
  /** The fixed ports of the current and recent replicas, for each deployment whose ports may have changed. */
  readonly ports: ReadonlyMap<DeploymentId, readonly HostPort[]>;
}

export interface OwnResolvers {
  /** The deployment whose network permissions the replica has. */
  readonly client: DeploymentName;
  readonly addresses: readonly string[];
}

export class OwnReplicas {
  readonly #promiseTable: Pick<PromiseTableDriver, "entries">;
  readonly #fleetPrefix: string;
  readonly #replicas = new Map<PromiseId, Replica>();
  #recent: RecentReplica[] = [];
  /** Built on first use after a change. */
  #byAddress: ReadonlyMap<string, Replica> | undefined;
  /** Also has an empty list for a deployment with only recent replicas. */
  readonly #byDeployment = new Map<DeploymentId, readonly Replica[]>();

  constructor(promiseTable: Pick<PromiseTableDriver, "entries">, fleetPrefix: string) {
    this.#promiseTable = promiseTable;
    this.#fleetPrefix = fleetPrefix;
  }

  /**
   * The deployments that have a replica on this node, running or not, or recently had one. The grace period
   * covers the gap while a replica is replaced.
   */
  get deployments(): ReadonlySet<DeploymentId> {
    return new Set(this.#byDeployment.keys());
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

  findReady(deployment: DeploymentId, replica: number): { readonly ipv4: string | undefined } | undefined {
    return this.#of(deployment).find((one) => one.isReady && one.terms.replica === replica);
  }

  /** Returns whether the deployment has a ready replica here and runs one replica on every node. */
  isEverywhere(deployment: DeploymentId): boolean {
    return this.#of(deployment).some((one) => one.isEverywhere);
  }

  /** Returns the namespace of the replica with this address. */
  namespaceAt(address: string): string | undefined {
    return this.#termsAt(address)?.namespace;
  }

  /**
   * Returns the upstream resolvers of the replica with this address. Undefined means the host's resolvers.
   */
  resolversAt(address: string): OwnResolvers | undefined {
    const terms = this.#termsAt(address);
    if (terms === undefined) return undefined;
    const addresses = resolversOf(terms.template);
    return (
      addresses && { client: `${terms.namespace}/${terms.template.oneOff?.from ?? terms.name}`, addresses }
    );
  }

  /** Returns whether this node has a replica in the namespace. */
  hasNamespace(namespace: string): boolean {
    return this.#replicas.values().some(({ terms }) => terms.namespace === namespace);
  }

  /** Re-reads the promise table. A deployment for which `isDeleted` holds gets no grace period. */
  refresh(now: Instant, isDeleted?: (deployment: DeploymentId) => boolean): ReplicaChanges {
    const [changed, resized] = [new Set<DeploymentId>(), new Set<DeploymentId>()];
    const gone = new Set(this.#replicas.values());
    for (const { terms, report, cohort } of this.#promiseTable.entries()) {
      if (report.phase === "stopped") continue;
      const known = this.#replicas.get(terms.id);
      const replica = known?.terms === terms ? known : this.#add(terms);
      if (!gone.delete(replica)) resized.add(terms.deployment);
      const isReady = report.phase === "running" && report.ready;
      const everywhere = isReady && isEverywhere(cohort.place);
      const hasMoved = isReady && report.network?.ipv4 !== replica.ipv4;
      if (isReady !== replica.isReady || everywhere !== replica.isEverywhere || hasMoved)
        changed.add(terms.deployment);
      replica.ipv4 = report.network?.ipv4;
      replica.isReady = isReady;
      replica.isEverywhere = everywhere;
    }
    for (const replica of gone) {
      const { id, deployment } = replica.terms;
      if (this.#replicas.get(id) === replica) this.#replicas.delete(id);
      this.#byDeployment.set(
        deployment,
        this.#of(deployment).filter((one) => one !== replica),
      );
      this.#recent.push({ deployment, ports: placesOf(replica), until: now + rememberedMs });
      if (replica.isReady) changed.add(deployment);
    }
    const isKept = ({ deployment, until }: RecentReplica): boolean =>
      now < until && isDeleted?.(deployment) !== true;
    for (const one of this.#recent) if (!isKept(one)) resized.add(one.deployment);
    if (resized.size > 0) this.#recent = this.#recent.filter(isKept);
    const ports = new Map<DeploymentId, readonly HostPort[]>();
    for (const id of resized) {
      const recent = this.#recent.filter(({ deployment }) => deployment === id);
      ports.set(id, [...recent.flatMap((one) => one.ports), ...this.#of(id).flatMap(placesOf)]);
      if (recent.length + this.#of(id).length === 0) this.#byDeployment.delete(id);
    }
    this.#byAddress = undefined;
    return { changed, ports };
  }

  #add(terms: PromiseTerms): Replica {
    const ipv6 = replicaAddress(this.#fleetPrefix, terms.deployment, terms.replica);
    const replica = { terms, ipv6, ipv4: undefined, isReady: false, isEverywhere: false };
    this.#replicas.set(terms.id, replica);
    this.#byDeployment.set(terms.deployment, [...this.#of(terms.deployment), replica]);
    return replica;
  }

  #of(deployment: DeploymentId): readonly Replica[] {
    return this.#byDeployment.get(deployment) ?? [];
  }

  #termsAt(address: string): PromiseTerms | undefined {
    this.#byAddress ??= new Map(
      this.#replicas
        .values()
        .flatMap((one) => [one.ipv6, one.ipv4 ?? one.ipv6].map((own) => [own, one] as const)),
    );
    return this.#byAddress.get(address)?.terms;
  }
}

function placesOf({ terms }: Replica): readonly HostPort[] {
  return claimedPlaces(portsOf(terms.template));
}
