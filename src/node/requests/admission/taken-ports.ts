/**
 * The check that a change claims no published port that another deployment or a host process already uses.
 * With a partial view, a port is open only on the nodes with a replica, so their offers check it instead.
 */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { NodeId } from "../../../model/ids.ts";
import { portsConflict, formatHostPort, type HostPort } from "../../../model/network/host-port.ts";
import { claimedPlaces, type PortHolder } from "../../../model/network/port-claims.ts";
import { deploymentName, type DeploymentSpec, type PortSpec } from "../../../model/deployment/spec.ts";
import type { PromiseTableSummary } from "../../../core/placement/promise-table.ts";
import type { Fabric } from "../../../ports/fabric.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import type { Network } from "../../network/network.ts";
import { queryMembers, queryTimeoutMs } from "../../peers/query-members.ts";
import type { Peers } from "../../peers/peers.ts";
import { takenPorts } from "../../promises/admission/offers.ts";
import { findDemand, type NamespaceUsePorts } from "../quotas/namespace-use.ts";
import { allPortsOf, sharePort } from "../../../model/network/published-aliases.ts";

export interface TakenPortsPorts extends NamespaceUsePorts {
  readonly network:
    Pick<Network, "block" | "publishedPorts" | "machineAddresses" | "indirectAddresses"> | undefined;
  readonly fabric: Pick<Fabric, "portHolder">;
  readonly promiseTable: { summary(): PromiseTableSummary };
  readonly peers: Peers;
}

export interface RivalClaim extends HostPort, DeploymentKey {}

export class TakenPorts {
  readonly #ports: TakenPortsPorts;

  constructor(ports: TakenPortsPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.portHolders, async (_from, request) => ({
      taken: await this.#takenHere(request.ports),
    }));
  }

  /**
   * Returns other deployments' claims on `ports`, as far as this node knows them. Returns none if this node
   * has no block, and so shares no network with other nodes.
   */
  rivalsFor(key: DeploymentKey, ports: readonly PortSpec[]): readonly RivalClaim[] {
    const { network } = this.#ports;
    const places = claimedPlaces(ports);
    if (places.length === 0 || network?.block === undefined || this.#ports.discovery.isPartial) return [];
    return network
      .publishedPorts()
      .filter(
        (claim) =>
          deploymentName(claim) !== deploymentName(key) && places.some((one) => portsConflict(one, claim)),
      );
  }

  /** Returns whether the deployment declares a port that this node has assigned to another deployment. */
  hasLostPort(key: DeploymentKey): boolean {
    const claims = this.#ports.network?.publishedPorts() ?? [];
    return claims.some(
      (claim) => claim.holder !== undefined && deploymentName(claim) === deploymentName(key),
    );
  }

  /** Returns whether the deployment declares a port that this node has assigned to `rival`. */
  losesTo(key: DeploymentKey, rival: RivalClaim): boolean {
    return (this.#ports.network?.publishedPorts() ?? []).some(
      (claim) =>
        deploymentName(claim) === deploymentName(key) &&
        claim.holder === deploymentName(rival) &&
        portsConflict(claim, rival),
    );
  }

  /**
   * Checks each rival claim with the rival deployment's leader, and drops the claims on ports that were just
   * given up. This node's port table learns of such a change slightly later than the leader.
   */
  async confirmed(
    rivals: readonly RivalClaim[],
    spec: DeploymentSpec | undefined,
  ): Promise<readonly PortHolder[]> {
    const confirm = async ({ namespace, name, ...place }: RivalClaim): Promise<readonly PortHolder[]> => {
      const finding = await findDemand(this.#ports, deploymentIdOf(namespace, name));
      const isHeld =
        finding.kind === "unknown" ||
        (finding.kind === "declared" &&
          !(spec !== undefined && sharePort(spec, finding.spec, place)) &&
          claimedPlaces(allPortsOf(finding.spec)).some((one) => portsConflict(one, place)));
      return isHeld ? [{ port: formatHostPort(place), holder: deploymentName({ namespace, name }) }] : [];
    };
    return (await Promise.all(rivals.map(confirm))).flat();
  }

  /**
   * Returns the ports that host processes use on any responding machine. Ports that deployments publish are
   * not included.
   */
  async onMachines(key: DeploymentKey, ports: readonly PortSpec[]): Promise<readonly PortHolder[]> {
    const { discovery, network, peers } = this.#ports;
    if (ports.length === 0 || network?.block === undefined || discovery.isPartial) return [];
    const takenAt = async (node: NodeId): Promise<readonly PortHolder[]> =>
      node === peers.self
        ? this.#takenHere(ports)
        : (await peers.call(node, methods.portHolders, { ports }, queryTimeoutMs)).taken;
    const { responses } = await queryMembers(discovery.sample(), async ({ id, name }) =>
      (await takenAt(id))
        .filter(({ holder }) => holder.split(",")[0] !== deploymentName(key))
        .map((taken) => ({ ...taken, holder: `${taken.holder} on ${name}` })),
    );
    return responses.flat();
  }

  async #takenHere(ports: readonly PortSpec[]): Promise<readonly PortHolder[]> {
    const { promiseTable, fabric, network } = this.#ports;
    const addresses = network?.machineAddresses() ?? [];
    const summary = promiseTable.summary();
    // Leave out the promises of replicas on the host network, so that their ports are reported like those of
    // any other host process.
    const lines = summary.lines.filter(({ holdsPorts }) => holdsPorts !== true);
    const here = ports.flatMap((port): readonly PortSpec[] => {
      const { address, ...unbound } = port;
      if (address === undefined || addresses.includes(address)) return [port];
      // Publishing opens the port to replicas at this address, where a host process would receive the connections.
      return network?.indirectAddresses().includes(address) === true ? [unbound] : [];
    });
    const taken = await takenPorts(fabric, { ...summary, lines }, here);
    return taken.map((one) => ({ port: formatHostPort(one), holder: one.holder }));
  }
}
