/**
 * Decides which deployment owns each published port. A published port is open on every node, so two
 * deployments that publish the same port conflict. The deployment with the older claim wins, except on nodes
 * where a replica of the deployment with the newer claim already publishes the port.
 */
import { isFixed, type TakenPort } from "../../../core/placement/promise-table.ts";
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { exposureOf } from "../../../model/network/exposure.ts";
import { isCovered } from "../../../model/network/port-claims.ts";
import { portsConflict, placeOf, type HostPort } from "../../../model/network/host-port.ts";
import type { PortSpec } from "../../../model/deployment/spec.ts";
import { aliasBehind, sharePort } from "../../../model/network/published-aliases.ts";
import type { OverlayPort } from "../../../ports/overlay.ts";
import { aliasIdOf } from "../../../wire/encoding/digest.ts";

/** The fields of a deployment that determine port ownership. */
export type PortClaimant = Pick<
  DeploymentEndpoints,
  "deployment" | "namespace" | "name" | "declaredMs" | "ports" | "portsClaimedMs" | "aliasMaps" | "exposure"
>;

export interface HeldPort {
  readonly port: PortSpec;
  /** The port's owner on this node. */
  readonly holder: PortClaimant;
}

export interface PublishedPort extends HostPort {
  readonly namespace: string;
  readonly name: string;
  readonly holder?: string;
}

export class PortTable {
  readonly #claimants = new Map<DeploymentId, PortClaimant>();
  /** Claimants by port number and protocol, regardless of address. */
  readonly #byPort = new Map<string, Set<DeploymentId>>();
  readonly #runsHere = new Map<DeploymentId, readonly HostPort[]>();

  /**
   * Sets a deployment's claims, or removes them if `claimant` is undefined. Returns the other deployments
   * whose ports on this node may have changed.
   */
  set(deployment: DeploymentId, claimant: PortClaimant | undefined): ReadonlySet<DeploymentId> {
    const affected = new Set<DeploymentId>();
    for (const key of keysOf(this.#claimants.get(deployment))) {
      const sharers = this.#byPort.get(key);
      sharers?.delete(deployment);
      if (sharers?.size === 0) this.#byPort.delete(key);
      for (const id of sharers ?? []) affected.add(id);
    }
    this.#claimants.delete(deployment);
    if (claimant === undefined) return affected;
    this.#claimants.set(deployment, claimant);
    for (const key of keysOf(claimant)) {
      const sharers = this.#byPort.get(key) ?? new Set();
      for (const id of sharers) affected.add(id);
      this.#byPort.set(key, sharers.add(deployment));
    }
    return affected;
  }

  /**
   * Sets the ports that this node's own replicas of some deployments publish. Returns the deployments whose
   * ports on this node may have changed.
   */
  runHere(places: ReadonlyMap<DeploymentId, readonly HostPort[]>): ReadonlySet<DeploymentId> {
    const changed = [...places.keys()].filter(
      (id) => !Bun.deepEquals(places.get(id), this.#runsHere.get(id) ?? []),
    );
    for (const [id, own] of places) {
      if (own.length === 0) this.#runsHere.delete(id);
      else this.#runsHere.set(id, own);
    }
    const keys = changed.flatMap((id) => keysOf(this.#claimants.get(id)));
    const shared = keys.flatMap((key) => [...(this.#byPort.get(key) ?? [])]);
    return new Set(shared);
  }

  /**
   * Returns the published ports that this node load-balances across the deployment's replicas. Direct ports
   * are excluded, because they go only to the local replica.
   */
  portsOf(claimant: PortClaimant): readonly OverlayPort[] {
    const { deployment, namespace, ports } = claimant;
    const owned = ports.filter(
      (port) =>
        isFixed(port.published) &&
        port.direct === undefined &&
        this.#ownerOf(port)?.deployment === deployment,
    );
    return owned.map((declared) => {
      const sharers = this.#claimantsOf(declared).filter((one) =>
        sharePort(claimant, one, placeOf(declared)),
      );
      // An alias's port leads to all of these deployments, so each of them must have opened it.
      const isPrivate = [claimant, ...sharers].some(
        ({ exposure }) => exposureOf(declared, exposure) === "private",
      );
      const port: OverlayPort = isPrivate ? { ...declared, isPrivate } : declared;
      const [alias] = sharers.flatMap((one) => aliasBehind(one, placeOf(port)) ?? []);
      const map = claimant.aliasMaps?.find(({ name }) => name === alias?.name);
      // The deployment's own service is enough for its ready replicas, and may prefer a local one.
      return alias === undefined || map?.local === true || (sharers.length === 1 && map?.unready !== true)
        ? port
        : { ...port, alias: { id: aliasIdOf(namespace, alias.name), port: alias.port } };
    });
  }

  /** Returns the deployment's published ports that another deployment owns on this node. */
  heldByOthers({ deployment, ports }: PortClaimant): readonly HeldPort[] {
    return ports.flatMap((port) => {
      const holder = isFixed(port.published) ? this.#rivalOf(deployment, port) : undefined;
      return holder === undefined ? [] : [{ port, holder }];
    });
  }

  /** Like `heldByOthers`, in the format used for scheduling. */
  takenFrom(deployment: DeploymentId, ports: readonly PortSpec[]): readonly TakenPort[] {
    return this.heldByOthers({ deployment, ports, namespace: "", name: "", declaredMs: 0 }).map(
      ({ port, holder }) => ({
        ...placeOf(port),
        holder: `${holder.namespace}/${holder.name}`,
      }),
    );
  }

  /** Returns all published ports. `holder` is set if another deployment owns the port on this node. */
  all(): readonly PublishedPort[] {
    return [...this.#claimants.values()].flatMap((claimant) =>
      claimant.ports
        .filter(({ published }) => isFixed(published))
        .map((port) => {
          const { namespace, name, deployment } = claimant;
          const owner = this.#rivalOf(deployment, port);
          return {
            ...placeOf(port),
            namespace,
            name,
            ...(owner === undefined ? {} : { holder: `${owner.namespace}/${owner.name}` }),
          };
        }),
    );
  }

  /** Returns the port's owner, unless that is the deployment or shares the port with it. */
  #rivalOf(deployment: DeploymentId, port: PortSpec): PortClaimant | undefined {
    const [owner, own] = [this.#ownerOf(port), this.#claimants.get(deployment)];
    return owner === own || (owner && own && sharePort(owner, own, placeOf(port))) ? undefined : owner;
  }

  #claimantsOf(port: PortSpec): readonly PortClaimant[] {
    return [...(this.#byPort.get(keyOf(port)) ?? [])].flatMap((id) => this.#claimants.get(id) ?? []);
  }

  #ownerOf(port: PortSpec): PortClaimant | undefined {
    const place = placeOf(port);
    const claims = this.#claimantsOf(port).flatMap((claimant) =>
      claimant.ports.flatMap((other, index): Claim[] => {
        if (!portsConflict(placeOf(other), place)) return [];
        const sinceMs = claimant.portsClaimedMs?.[index] ?? claimant.declaredMs;
        const runsHere = isCovered(this.#runsHere.get(claimant.deployment) ?? [], placeOf(other));
        return [{ claimant, sinceMs, runsHere }];
      }),
    );
    return claims.toSorted(byPrecedence)[0]?.claimant;
  }
}

interface Claim {
  readonly claimant: PortClaimant;
  readonly sinceMs: number;
  /** Whether a replica on this node publishes the port. */
  readonly runsHere: boolean;
}

function byPrecedence(a: Claim, b: Claim): number {
  return (
    Number(b.runsHere) - Number(a.runsHere) ||
    a.sinceMs - b.sinceMs ||
    (a.claimant.deployment < b.claimant.deployment ? -1 : 1)
  );
}

function keyOf({ published, protocol }: PortSpec): string {
  return `${published}/${protocol}`;
}

function keysOf(claimant: PortClaimant | undefined): readonly string[] {
  return [...new Set(claimant?.ports.filter(({ published }) => isFixed(published)).map(keyOf))];
}
