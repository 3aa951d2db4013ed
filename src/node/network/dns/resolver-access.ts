/**
 * Decides which of the resolvers in a replica's `dns` setting the node may query on the replica's behalf. The
 * node sends such queries from the host network, which can reach every replica, so they could bypass
 * namespace isolation. For a resolver with a fleet address, the node therefore applies the rules that the
 * packet filter would apply to the replica's own packets.
 */
import type { Instant } from "../../../core/machine.ts";
import type { DeploymentId, DeploymentName } from "../../../model/ids.ts";
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import { includesPort, isCaller, portsAllowedTo } from "../../../model/network/reach.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Clock } from "../../../ports/clock.ts";
import { addressOfReverse, isReverseIn, reverseNameOf } from "../../names/reverse-names.ts";
import { protocols } from "../../../model/network/protocol.ts";

export interface ResolverAccessPorts {
  readonly clock: Pick<Clock, "now">;
  /** Returns the fleet's address ranges, such as `10.208.4.0/23`. */
  readonly networks: () => readonly string[];
  readonly openNamespaces: () => readonly string[];
  /** Returns the deployment that has this address, if this node knows its endpoints. */
  readonly ownerOf: (address: string) => Target | undefined;
  readonly deploymentsOf: (namespace: string) => Promise<readonly DeploymentId[]>;
  /** Subscribes to the deployment's endpoints, and resolves once they are known. */
  readonly follow: (deployment: DeploymentId) => Promise<unknown>;
}

type Target = Pick<DeploymentEndpoints, "namespace" | "name" | "allow" | "allowPorts" | "private">;

/**
 * To find the owner of an unknown address, the node lists all deployments of a namespace. This is the minimum
 * interval between two such searches.
 */
const searchPauseMs = 10_000;
const dnsPort = 53;

export class ResolverAccess {
  readonly #ports: ResolverAccessPorts;
  /** Recent searches, by namespace. */
  readonly #searches = new Map<string, { readonly at: Instant; readonly done: Promise<unknown> }>();

  constructor(ports: ResolverAccessPorts) {
    this.#ports = ports;
  }

  /** Returns the resolvers that a replica of `client` could reach directly. Never rejects. */
  async reachable(client: DeploymentName, resolvers: readonly string[]): Promise<readonly string[]> {
    const verdicts = await Promise.all(resolvers.map((resolver) => this.#mayReach(client, resolver)));
    return resolvers.filter((_, index) => verdicts[index]);
  }

  async #mayReach(client: DeploymentName, resolver: string): Promise<boolean> {
    const { networks, openNamespaces, ownerOf } = this.#ports;
    const reverse = reverseNameOf(resolver);
    if (!isReverseIn(reverse, networks)) return true;
    const address = addressOfReverse(reverse) ?? resolver;
    const clientNamespace = client.slice(0, client.indexOf("/"));
    const neighbours = openNamespaces().includes(clientNamespace) ? openNamespaces() : [clientNamespace];
    if (ownerOf(address) === undefined) await Promise.all(neighbours.map((one) => this.#followAllOf(one)));
    const target = ownerOf(address);
    if (target === undefined) return false;
    if (deploymentName(target) === client || isCaller(target.allow ?? [], client)) return true;
    // The node forwards queries over both UDP and TCP.
    const ports = portsAllowedTo(target.allowPorts ?? [], [client]);
    if (protocols.every((protocol) => includesPort(ports, dnsPort, protocol))) return true;
    return target.private !== true && neighbours.includes(target.namespace);
  }

  #followAllOf(namespace: string): Promise<unknown> {
    const { clock, deploymentsOf, follow } = this.#ports;
    for (const [name, { at }] of this.#searches)
      if (clock.now() >= at + searchPauseMs) this.#searches.delete(name);
    const search = this.#searches.get(namespace) ?? {
      at: clock.now(),
      done: deploymentsOf(namespace).then(
        (ids) => Promise.allSettled(ids.map(follow)),
        () => undefined,
      ),
    };
    this.#searches.set(namespace, search);
    return search.done;
  }
}
