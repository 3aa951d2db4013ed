/**
 * The data source for this node's DNS server (`NameDirectory`). Looking up a deployment makes the node follow
 * the deployment: the node subscribes to the deployment's endpoints and sets up its service address in the
 * overlay.
 */
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Clock } from "../../../ports/clock.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import type { Namespaces } from "../../fleet/namespaces.ts";
import type { EndpointsDriver } from "../../endpoints/endpoints-driver.ts";
import type { NameDirectory, NamedAlias, NamedDeployment } from "../../names/name-directory.ts";
import { withTimeout } from "../../turn/with-timeout.ts";
import type { ResolvedDeployments } from "./resolved-deployments.ts";
import type { AliasIndex } from "./alias-index.ts";
import { holdersOf, type Tunnels } from "../peers/tunnels.ts";
import type { KnownReach } from "../services/known-reach.ts";
import type { OwnResolvers } from "../local-replicas.ts";
import { ResolverAccess, type ResolverAccessPorts } from "./resolver-access.ts";
import type { ServiceTable, SyncedService } from "../services/service-table.ts";
import type { AliasTable } from "../services/alias-table.ts";

/**
 * Timeout of a deployment lookup. It is short because DNS clients typically give up after five seconds, and
 * send the query twice in that time.
 */
const findTimeoutMs = 2_000;

export interface FollowedNamesPorts {
  readonly clock: Clock;
  readonly endpointsDriver: Pick<EndpointsDriver, "current" | "listen" | "isConnecting">;
  readonly resolved: Pick<ResolvedDeployments, "request">;
  readonly reach: Pick<KnownReach, "aliased" | "mapped" | "hasAliasBelow">;
  readonly aliases: Pick<AliasTable, "get" | "at">;
  /** Both are undefined with a full view. */
  readonly aliasIndex: Pick<AliasIndex, "find"> | undefined;
  readonly tunnels: Pick<Tunnels, "open"> | undefined;
  readonly namespaces: Pick<Namespaces, "has" | "isInUse">;
  readonly networks: NameDirectory["networks"];
  readonly services: Pick<ServiceTable, "get" | "endpoints" | "all">;
  /** Returns the namespace of the local replica with this address. */
  readonly namespaceAt: (address: string) => string | undefined;
  readonly resolversAt: (address: string) => OwnResolvers | undefined;
  readonly openNamespaces: ResolverAccessPorts["openNamespaces"];
  readonly deploymentsOf: ResolverAccessPorts["deploymentsOf"];
  /**
   * Returns a promise that resolves when the overlay is ready for services, or undefined if it already is.
   * Service addresses are unknown before then.
   */
  readonly beginning: () => Promise<void> | undefined;
  /** Resolves when the network has applied all known changes. */
  readonly untilApplied: () => Promise<void>;
}

interface Known {
  readonly endpoints: DeploymentEndpoints;
  readonly service: SyncedService;
  readonly named: NamedDeployment;
}

export class FollowedNames implements NameDirectory {
  readonly #ports: FollowedNamesPorts;
  readonly #known = new Map<DeploymentId, Known>();
  readonly #resolverAccess: ResolverAccess;

  constructor(ports: FollowedNamesPorts) {
    this.#ports = ports;
    this.#resolverAccess = new ResolverAccess({
      ...ports,
      ownerOf: (address) => {
        const deployment = this.#deploymentAt(address);
        return deployment === undefined ? undefined : ports.services.endpoints(deployment);
      },
      follow: (deployment) => this.#follow(deployment, deployment),
    });
  }

  namespaceAt(address: string): string | undefined {
    return this.#ports.namespaceAt(address);
  }

  resolversAt(address: string): readonly string[] | undefined {
    return this.#ports.resolversAt(address)?.addresses;
  }

  async reachableResolversAt(address: string): Promise<readonly string[]> {
    const own = this.#ports.resolversAt(address);
    return own === undefined ? [] : this.#resolverAccess.reachable(own.client, own.addresses);
  }

  find(namespace: string, name: string): Promise<NamedDeployment | undefined> {
    return this.#find(namespace, deploymentIdOf(namespace, name), name);
  }

  /** Drops the cached names of deployments that no longer have a service. */
  sweep(): void {
    for (const deployment of this.#known.keys())
      if (this.#ports.services.get(deployment) === undefined) this.#known.delete(deployment);
  }

  async #find(
    namespace: string,
    deployment: DeploymentId,
    name: string,
  ): Promise<NamedDeployment | undefined> {
    const { endpointsDriver, resolved, namespaces } = this.#ports;
    // The cached entry is stale if the deployment is no longer followed.
    const known = endpointsDriver.current(deployment) === undefined ? undefined : this.#named(deployment);
    if (known === undefined && !(await namespaces.has(namespace))) return undefined;
    if (known === undefined || endpointsDriver.isConnecting(deployment))
      return this.#follow(deployment, `${namespace}/${name}`);
    resolved.request(deployment);
    return known;
  }

  /**
   * Follows a deployment, and resolves once the network routes to the deployment or the deployment is known
   * not to exist. `title` names the deployment in the error message.
   */
  async #follow(deployment: DeploymentId, title: string): Promise<NamedDeployment | undefined> {
    const { endpointsDriver, resolved, untilApplied, clock, tunnels } = this.#ports;
    resolved.request(deployment);
    const timeoutError = (): Error => new Error(`timed out looking up ${title}`);
    const beginning = this.#ports.beginning();
    if (beginning !== undefined) await withTimeout(clock, findTimeoutMs, beginning, timeoutError);
    const isKnown = (): boolean => {
      const followed = endpointsDriver.current(deployment);
      return followed !== undefined && (followed.isFresh || followed.endpoints !== undefined);
    };
    if (!isKnown())
      await withTimeout(clock, findTimeoutMs, this.#whenKnown(deployment, isKnown), timeoutError);
    if (tunnels !== undefined) await tunnels.open(holdersOf(endpointsDriver.current(deployment)?.endpoints));
    await untilApplied();
    return this.#named(deployment);
  }

  /** Follows the deployments that the index lists for an alias. Returns false if a lookup failed. */
  async #followIndexed(namespace: string, alias: string): Promise<boolean> {
    const { aliasIndex, namespaces } = this.#ports;
    if (!(await namespaces.has(namespace))) return true;
    const ids = await aliasIndex?.find(namespace, (name) => name === alias).catch(() => undefined);
    const found = await Promise.allSettled((ids ?? []).map((id) => this.#find(namespace, id, alias)));
    return ids !== undefined && found.every(({ status }) => status === "fulfilled");
  }

  async findAliased(namespace: string, alias: string): Promise<readonly NamedDeployment[]> {
    const isComplete = this.#ports.aliasIndex === undefined || (await this.#followIndexed(namespace, alias));
    const names = this.#ports.reach.aliased(namespace, alias);
    if (names.length === 0 && !isComplete) throw new Error(`cannot look up the alias ${namespace}/${alias}`);
    const found = await Promise.allSettled(names.map((name) => this.find(namespace, name)));
    const deployments = found.flatMap((one) => (one.status === "fulfilled" ? (one.value ?? []) : []));
    const failed = found.find((one) => one.status === "rejected");
    if (deployments.length === 0 && failed !== undefined) throw failed.reason;
    // Check again, because aliases loaded from disk may have been outdated.
    const current = new Set(this.#ports.reach.aliased(namespace, alias));
    return deployments.filter(({ name }) => current.has(name));
  }

  async findAliasMap(namespace: string, alias: string): Promise<NamedAlias | undefined> {
    const { aliases, reach, untilApplied, aliasIndex } = this.#ports;
    if (aliasIndex !== undefined) await this.#followIndexed(namespace, alias);
    const known = aliases.get(namespace, alias);
    const names = reach.mapped(namespace, alias);
    if (known !== undefined || names.length === 0) return known;
    // The alias is new, or known only from disk.
    await Promise.allSettled(names.map((name) => this.find(namespace, name)));
    await untilApplied();
    const found = aliases.get(namespace, alias);
    if (found === undefined && reach.mapped(namespace, alias).length > 0)
      throw new Error(`timed out looking up the alias ${namespace}/${alias}`);
    return found;
  }

  aliasesAt(address: string): readonly NamedAlias[] {
    return this.#ports.aliases.at(address);
  }

  async hasAliasBelow(namespace: string, ending: string): Promise<boolean> {
    const { reach, aliasIndex } = this.#ports;
    const index = aliasIndex && (await this.hasNamespace(namespace)) ? aliasIndex : undefined;
    const ids = await index?.find(namespace, (name) => name.endsWith(`.${ending}`)).catch(() => []);
    return ids?.[0] !== undefined || reach.hasAliasBelow(namespace, ending);
  }

  hasNamespace(namespace: string): Promise<boolean> {
    return this.#ports.namespaces.isInUse(namespace).catch(() => false);
  }

  networks(): readonly string[] {
    return this.#ports.networks();
  }

  ownerOf(address: string): NamedDeployment | undefined {
    const deployment = this.#deploymentAt(address);
    return deployment === undefined ? undefined : this.#named(deployment);
  }

  #deploymentAt(address: string): DeploymentId | undefined {
    for (const { deployment, ipv4, ipv6, replicas } of this.#ports.services.all())
      if ([{ ipv4, ipv6 }, ...replicas].some((one) => one.ipv4 === address || one.ipv6 === address))
        return deployment;
    return undefined;
  }

  /** Resolves once the deployment's endpoints, or its absence, are known. */
  #whenKnown(deployment: DeploymentId, isKnown: () => boolean): Promise<void> {
    const { endpointsDriver } = this.#ports;
    return new Promise((resolve) => {
      const stop = endpointsDriver.listen((followed) => {
        if (followed.deployment !== deployment || !isKnown()) return;
        stop();
        resolve();
      });
    });
  }

  #named(deployment: DeploymentId): NamedDeployment | undefined {
    const service = this.#ports.services.get(deployment);
    const endpoints = this.#ports.services.endpoints(deployment);
    if (service === undefined || endpoints === undefined) {
      this.#known.delete(deployment);
      return undefined;
    }
    const known = this.#known.get(deployment);
    if (known?.service === service && known.endpoints === endpoints) return known.named;
    const named = namedOf(endpoints, service, known?.named);
    this.#known.set(deployment, { endpoints, service, named });
    return named;
  }
}

function namedOf(
  endpoints: DeploymentEndpoints,
  service: SyncedService,
  before: NamedDeployment | undefined,
): NamedDeployment {
  const isWaiting = service.clientsWait === true && service.replicas.length === 0;
  const { namespace, name, ports } = endpoints;
  const families = new Map(endpoints.replicas.map(({ replica, network }) => [replica, network?.families]));
  return {
    namespace,
    name,
    service: { ipv4: service.ipv4, ipv6: service.ipv6 },
    ports,
    ...(isWaiting && before && { formerReplicas: before.formerReplicas ?? before.replicas }),
    replicas: service.replicas.map(({ replica, ipv4, ipv6, isLossy }) => {
      const known = families.get(replica);
      return { replica, ipv4, ipv6, ...omitUndefined({ families: known, isLossy }) };
    }),
  };
}
