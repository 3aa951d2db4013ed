/** This node's alias maps, each combined from the services of all deployments that have the alias. */
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import { withoutLossy } from "../../../model/network/lossy-replicas.ts";
import { targetOf } from "../../../model/network/reach.ts";
import type { Overlay, OverlayAlias, OverlayReplica, OverlayService } from "../../../ports/overlay.ts";
import { aliasIdOf } from "../../../wire/encoding/digest.ts";
import type { AliasMember, NamedAlias } from "../../names/name-directory.ts";
import type { KnownReach } from "./known-reach.ts";
import { isDocument } from "../../../model/storage/document.ts";

export interface AliasTablePorts {
  readonly self: NodeId;
  readonly overlay: Pick<Overlay, "setAlias" | "removeAlias">;
  readonly reach: Pick<KnownReach, "mapped">;
}

interface Member extends AliasMember {
  readonly replicas: readonly OverlayReplica[];
  readonly clientsWait: boolean;
  readonly canonicalName: string | undefined;
}

interface Entry {
  readonly namespace: string;
  readonly name: string;
  readonly members: Map<DeploymentId, Member>;
  /** The alias as the overlay has it, and as DNS serves it. */
  routed?: OverlayAlias | undefined;
  named?: NamedAlias;
}

export class AliasTable {
  readonly #ports: AliasTablePorts;
  /** By `NAMESPACE/ALIAS`. */
  readonly #entries = new Map<string, Entry>();
  readonly #byDeployment = new Map<DeploymentId, readonly Entry[]>();
  readonly #marked = new Set<Entry>();

  constructor(ports: AliasTablePorts) {
    this.#ports = ports;
  }

  get(namespace: string, name: string): NamedAlias | undefined {
    return this.#entries.get(`${namespace}/${name}`)?.named;
  }

  /** Returns the aliases whose name resolves to this address, sorted by name. */
  at(address: string): readonly NamedAlias[] {
    return [...this.#entries.values()]
      .flatMap(({ named }) => named ?? [])
      .filter(({ ipv4, members }) =>
        ipv4 === undefined
          ? members.some(({ replicas }) => replicas.some((one) => one.ipv4 === address))
          : ipv4 === address,
      )
      .toSorted(byName);
  }

  /** Records a deployment's aliases and backends. Must not be called during `sync`. */
  set(
    deployment: DeploymentId,
    endpoints: DeploymentEndpoints | undefined,
    service: OverlayService | undefined,
  ): void {
    for (const entry of this.#byDeployment.get(deployment) ?? []) {
      entry.members.delete(deployment);
      this.#marked.add(entry);
    }
    this.#byDeployment.delete(deployment);
    if (endpoints?.aliasMaps === undefined || (service === undefined && !isDocument(endpoints))) return;
    const { namespace, name, hostname, aliasMaps, canonicalName } = endpoints;
    const { replicas = [], unready = [], clientsWait = false } = service ?? {};
    const entries = aliasMaps.map((map) => {
      const key = `${namespace}/${map.name}`;
      const entry: Entry = this.#entries.get(key) ?? { namespace, name: map.name, members: new Map() };
      entry.members.set(deployment, {
        name,
        map,
        hostname: hostname?.toLowerCase(),
        replicas: (map.unready === true ? [...replicas, ...unready] : replicas).filter(
          ({ node }) => map.local !== true || node === this.#ports.self,
        ),
        canonicalName,
        clientsWait,
      });
      this.#entries.set(key, entry);
      this.#marked.add(entry);
      return entry;
    });
    this.#byDeployment.set(deployment, entries);
  }

  /** Sends pending changes to the overlay. Failed changes are retried by the next call, and the first error is thrown. */
  async sync(): Promise<void> {
    const results = await Promise.allSettled([...this.#marked].map((entry) => this.#syncOne(entry)));
    const failed = results.find((result) => result.status === "rejected");
    if (failed !== undefined) throw failed.reason;
  }

  async #syncOne(entry: Entry): Promise<void> {
    const { overlay, reach } = this.#ports;
    const { namespace, name } = entry;
    const all = [...entry.members.values()].toSorted(byName);
    // A document only keeps the alias in existence, and takes no connection from a deployment.
    const members = all.filter((one) => !isDocument(one));
    const canonicalName = members.length === 0 ? all[0]?.canonicalName : undefined;
    // After a restart, the kernel may still route to members whose endpoints have not arrived. A member
    // without replicas, such as a stopped canary, must not remove those routes.
    const isIdle = members.every(({ replicas }) => replicas.length === 0);
    if (entry.named === undefined && isIdle && reach.mapped(namespace, name).length > all.length) return;
    const isBalanced =
      all.length > 0 && canonicalName === undefined && members.every(({ map }) => map.each !== true);
    const routed = isBalanced ? overlayAliasOf(entry, members) : undefined;
    let ipv4 = routed && entry.named?.ipv4;
    if (routed === undefined && entry.routed !== undefined) await overlay.removeAlias(entry.routed.id);
    if (routed !== undefined && !Bun.deepEquals(routed, entry.routed))
      ({ ipv4 } = await overlay.setAlias(routed));
    entry.routed = routed;
    entry.named = { namespace, name, ipv4, members, canonicalName };
    this.#marked.delete(entry);
    if (all.length === 0) this.#entries.delete(`${namespace}/${name}`);
  }
}

function overlayAliasOf({ namespace, name }: Entry, members: readonly Member[]): OverlayAlias {
  const ports = new Map(
    members.flatMap(({ map }) => map.ports ?? []).map((one) => [`${one.port}/${one.protocol}`, one]),
  );
  return {
    id: aliasIdOf(namespace, name),
    name: `${namespace}/${name}`,
    ports: [...ports.values()].map(({ port, protocol }) => ({
      port,
      protocol,
      backends: withoutLossy(
        members.flatMap(({ map, replicas }) => {
          const target = targetOf(map, port, protocol);
          return target === undefined ? [] : replicas.map((replica) => ({ ...replica, target }));
        }),
      ),
    })),
    replicas: withoutLossy(members.flatMap(({ map, replicas }) => (map.ports === undefined ? replicas : []))),
    ...(members.some(({ clientsWait }) => clientsWait) && { clientsWait: true }),
  };
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return a.name < b.name ? -1 : 1;
}
