/** Connects the replication module to the node's other modules. */
import { nodeAddress } from "../../model/network/address.ts";
import type { ReplicatedDisks } from "../../ports/replicated-disks.ts";
import type { Transport } from "../../ports/transport.ts";
import { requestStorage } from "../cohorts/routing/storage-request.ts";
import type { LeaderRoutePorts } from "../cohorts/routing/leader-route.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import type { RegisteredVolumes } from "../containers/registered-volumes.ts";
import type { Network } from "../network/network.ts";
import { machineHosts } from "../../model/fleet/websocket-address.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { Replication } from "./replication.ts";
import { Guests, type GuestPorts } from "./guests.ts";
import { findCause } from "../../model/causes/parse.ts";
import { linkHostPattern } from "../../wire/rpc/replication.ts";

type Derived =
  | "disks"
  | "request"
  | "cohortOf"
  | "mountFailed"
  | "mountCopying"
  | "activePromises"
  | "giveBack"
  | "nameOf"
  | "addresses";

export type ReplicationParts = Omit<ReplicationPorts, Derived> &
  LeaderRoutePorts & {
    readonly disks?: ReplicatedDisks;
    readonly volumes: RegisteredVolumes;
    readonly promiseTable: PromiseTableDriver;
    readonly view: FleetView;
    readonly transport: Pick<Transport, "addresses">;
    readonly access: Pick<GuestPorts, "hasEditor">;
    readonly network: Pick<Network, "block" | "resumed"> | undefined;
  };

/** Returns undefined if this machine cannot keep copies. */
export function openReplication(parts: ReplicationParts): Replication | undefined {
  const { disks, promiseTable, view, network, peers } = parts;
  if (disks === undefined) return undefined;
  const { mounts } = promiseTable;
  const ports: ReplicationPorts = {
    ...parts,
    disks,
    request: async (promise, request) => {
      const cohort = mounts.cohortOf(promise);
      return cohort && requestStorage(parts, cohort, promise, request);
    },
    cohortOf: (promise) => mounts.cohortOf(promise),
    mountFailed: (promise, cause) => mounts.mountFailed(promise, cause),
    mountCopying: (promise) => mounts.mountCopying(promise),
    activePromises: () =>
      promiseTable
        .entries()
        .flatMap(({ terms, report: { phase } }) =>
          phase === "stopped" || phase === "completed" ? [] : terms,
        ),
    giveBack: (promises, reason) => promiseTable.giveBack(promises, reason),
    nameOf: (node) => nodeNameOf(view, node),
    async addresses() {
      // After a boot, a link would otherwise use the peer address, which a firewall may block.
      await network?.resumed;
      const [host = ""] = machineHosts(parts.transport.addresses());
      return {
        overlay:
          network?.block === undefined ? undefined : nodeAddress(view.fleetPrefix, peers.self, "machine"),
        // The private address of an outbound-only node may belong to another machine in the primary's network.
        // The primary rejects a host name with an underscore, and an address with a zone.
        peer:
          view.member(peers.self)?.meta.relays === undefined && linkHostPattern.test(host)
            ? host
            : nodeAddress(view.fleetPrefix, peers.self, "machine"),
      };
    },
  };
  const replication = new Replication(ports);
  mounts.register(replication);
  const guestPorts: GuestPorts = {
    ...ports,
    hasEditor: (namespace) => parts.access.hasEditor(namespace),
    mountFailureOf(deployment) {
      const owner = promiseTable.entries().findLast(({ terms }) => terms.deployment === deployment);
      return findCause(owner?.report.message, "mount-failed")?.fields.error;
    },
  };
  mounts.register(new Guests(guestPorts, replication));
  parts.volumes.include({
    sweep: () => replication.sweep(),
    has: async (deployment) =>
      (await disks.list(deployment)).some(
        (copy) => copy.metadata.deployment === deployment && copy.setAsideMs === undefined,
      ),
  });
  return replication;
}
