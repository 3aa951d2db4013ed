/** API requests about this node and its fleet. */
import type {
  FleetApi,
  ForgetOptions,
  InviteRequest,
  NodesPage,
  NodesQuery,
  PromisesView,
} from "../../api/fleet.ts";
import { isRestarting, isUp, type MemberRecord } from "../../model/fleet/member.ts";
import type { MetricFamily } from "../../model/usage/metric.ts";
import type { NodeView, PromiseView, StatusView } from "../../model/views.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { nodeView } from "../cohorts/views/deployment-views.ts";
import type { AgentPorts } from "../agent-ports.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import type { FleetView } from "../cohorts/views/deployment-views.ts";
import { agentMetrics, deadMembers, rebootingMembers } from "../metrics/agent-metrics.ts";
import { deploymentMetrics, declaredDeployments } from "../metrics/deployment-metrics.ts";
import {
  expectedBackups,
  leaderlessDocuments,
  missingStoreVoters,
  storeLeaders,
} from "../metrics/store-metrics.ts";
import { FailoverMetrics } from "../metrics/failover-metrics.ts";
import { containerMetrics, machineMetrics } from "../metrics/usage-metrics.ts";
import { ownUsage, type UsagePorts } from "../containers/usage.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { AgentOptions } from "../options.ts";
import type { Keyring } from "../identity/keyring.ts";
import type { Peers } from "../peers/peers.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { gatherPromises } from "../promises/promise-gathering.ts";
import { NodeLabelRequests } from "../fleet/node-settings/label-requests.ts";
import type { OwnAvailability } from "../fleet/node-settings/own-availability.ts";
import { LeaveRequests } from "./shutdown/leave-requests.ts";
import { FleetInvites } from "../fleet/trust/invites.ts";
import { ForgottenNodes, type ForgottenNodesPorts } from "../fleet/trust/forgotten-nodes.ts";
import { InviteIssuer } from "../fleet/trust/invite-issuer.ts";
import type { Reachability } from "../fleet/reachability/reachability.ts";
import { shortId } from "../../model/ids.ts";
import { NodeAvailabilities } from "../fleet/node-settings/availability-requests.ts";
import { withEffectiveStatus } from "../fleet/membership/fleet-state.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { OwnLabels } from "../fleet/node-settings/own-labels.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { OwnRuntimes } from "../fleet/node-settings/own-runtimes.ts";
import { advertisedBy, runtimesView } from "../../model/runtimes/advertised.ts";
import { volumeMetrics } from "../metrics/volume-metrics.ts";
import type { Replication } from "../replication/replication.ts";
import { isDeployment } from "../../model/deployment/workload.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import { listMembers, type ListingPorts } from "../fleet/listings.ts";
import { type NodeSelection } from "../../model/fleet/listing.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { withUniqueNames } from "../fleet/membership/unique-names.ts";
import { oldestProtocol, protocolVersions } from "../../model/fleet/protocol.ts";
import type { WitnessList } from "../fleet/witnesses/witness-list.ts";
import { censusOf } from "../../model/fleet/census.ts";
import { servePlacement, type PlacementReportsPorts } from "./placement-reports.ts";
import { confirmOff } from "../fleet/lost-nodes/confirm-off.ts";
import type { Recovery } from "../bootstrap/recovery.ts";
import type { OffNodes } from "../fleet/lost-nodes/off-nodes.ts";
import { probeReach } from "../fleet/lost-nodes/probe-reach.ts";
import type { Reach } from "../fleet/lost-nodes/reach.ts";
import { targetLister } from "../metrics/target-requests.ts";

export interface FleetRequestsPorts extends UsagePorts {
  readonly replication: Pick<Replication, "list"> | undefined;
  readonly membership: Pick<
    Membership,
    | "allKnownMembers"
    | "members"
    | "record"
    | "knownNodes"
    | "listen"
    | "refusal"
    | "remembered"
    | "former"
    | "deaths"
    | "isSearching"
    | "isSettled"
    | "newcomer"
  >;
  readonly reachability: Pick<Reachability, "lacksRelay">;
  readonly witnessList: WitnessList;
  readonly offNodes: OffNodes;
  readonly discardedList: { readonly dismiss: FleetApi["dismissConflict"] };
  readonly reach: () => Reach;
  readonly recovery: Pick<Recovery, "awaitFirstAttempts">;
  readonly discovery: Discovery;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly promiseTable: Pick<PromiseTableDriver, "held" | "summary" | "entries" | "get">;
  readonly cohortMembers: Pick<CohortMembers, "all">;
  readonly directory: Pick<Directory, "heldRecords">;
  readonly view: FleetView;
  readonly invites: AgentPorts["invites"];
  /** Resident memory of this process. */
  readonly residentBytes: () => number;
  /** Metrics from the adapters and the process, in addition to the agent's own. */
  readonly otherMetrics: () => readonly MetricFamily[];
  readonly ownPromises: () => Promise<readonly PromiseView[]>;
  readonly down: FleetApi["down"];
  readonly keyring: Keyring;
  readonly secretKeys: ForgottenNodesPorts["secretKeys"];
  readonly store: ForgottenNodesPorts["store"] & PlacementReportsPorts["store"];
  readonly availability: OwnAvailability;
  readonly labelsAndTaints: OwnLabels;
  readonly runtimes: Pick<OwnRuntimes, "current" | "devices">;
  readonly deployments: {
    giveUpNode: ForgottenNodesPorts["giveUp"];
  } & ListingPorts["deployments"];
}

export class FleetRequests implements FleetApi {
  readonly #ports: FleetRequestsPorts;
  readonly #options: AgentOptions;
  readonly #startedAt: number;
  readonly invites: FleetInvites;
  readonly availabilities: NodeAvailabilities;
  readonly labelsAndTaints: NodeLabelRequests;
  readonly down: FleetApi["down"];
  readonly leave: FleetApi["leave"];
  readonly #forgottenNodes: ForgottenNodes;
  readonly #issuer: InviteIssuer;
  readonly targets: FleetApi["targets"];
  readonly placement: FleetApi["placement"];
  readonly #failovers = new FailoverMetrics();

  constructor(ports: FleetRequestsPorts, options: AgentOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#startedAt = ports.clock.now();
    this.invites = new FleetInvites({ ...ports, inviteStore: ports.invites.inviteStore });
    this.#issuer = new InviteIssuer(ports);
    this.availabilities = new NodeAvailabilities(ports);
    this.labelsAndTaints = new NodeLabelRequests(ports);
    this.down = ports.down;
    const leaving = new LeaveRequests(ports);
    this.leave = (node, how) => leaving.leave(node, how);
    const giveUp: ForgottenNodesPorts["giveUp"] = (...of) => ports.deployments.giveUpNode(...of);
    this.#forgottenNodes = new ForgottenNodes({ ...ports, giveUp });
    this.targets = targetLister(ports, options);
    this.placement = servePlacement(ports, options);
    ports.discovery.serve(methods.promises);
  }

  fetchKeys(from: string): Promise<void> {
    return this.#forgottenNodes.fetchKeys(from);
  }

  forget(node: string, options: ForgetOptions): ReturnType<FleetApi["forget"]> {
    return this.#forgottenNodes.forget(node, options);
  }

  /** Responds after the recoveries that the confirmation allows, so that the next request finds leaders. */
  readonly confirmOff: FleetApi["confirmOff"] = async (client) => {
    const confirmed = await confirmOff(this.#ports, client);
    if (confirmed.ok) await this.#ports.recovery.awaitFirstAttempts();
    return confirmed;
  };

  readonly dismissConflict: FleetApi["dismissConflict"] = (name) => this.#ports.discardedList.dismiss(name);

  readonly reach: FleetApi["reach"] = () => probeReach(this.#ports);

  close(): void {
    this.invites.close();
    this.#forgottenNodes.close();
  }

  isInMinority(): boolean {
    const { discovery, membership, witnessList } = this.#ports;
    if (membership.isSearching || membership.newcomer.isCutOff || discovery.isIsolated) return true;
    const members = discovery.sample().filter(({ id, status }) => status !== "left" && !discovery.isOff(id));
    const alive = members.filter(({ status }) => status === "alive");
    return 2 * alive.length <= members.length + witnessList.dropped().length;
  }

  status(): StatusView {
    const { clock, promiseTable, cohortMembers, residentBytes, membership } = this.#ports;
    const refusal = membership.refusal.reason;
    const { discovery } = this.#ports;
    const { counts: counted, coverage } = discovery.isPartial ? discovery.census() : censusOf(this.#listed());
    const lost = this.#ports.witnessList.dropped().length;
    const size = this.#options.viewSize;
    const protocol = protocolVersions.findLast((one) => discovery.behind(one).length === 0) ?? oldestProtocol;
    const { id, name, version, commit, pid, fleetPrefix, admittedBy } = this.#options;
    return {
      id,
      name,
      version,
      commit,
      pid,
      uptimeMs: Math.round(clock.now() - this.#startedAt),
      fleet: fleetPrefix,
      members: {
        alive: counted.alive,
        suspect: counted.suspect,
        dead: counted.dead,
        ...(lost > 0 && { lost }),
      },
      ...(size && { view: { size, members: discovery.sample().length, censusCoverage: coverage, protocol } }),
      ...omitUndefined({ refusal, admittedBy, relays: this.#relayNames(membership.record(id)) }),
      ...omitUndefined({ warnings: membership.record(id)?.meta.warnings }),
      promises: promiseTable.held().length,
      groups: cohortMembers.all().length,
      rssBytes: residentBytes(),
    };
  }

  async metrics(): Promise<readonly MetricFamily[]> {
    const { discovery, promiseTable, cohortMembers, directory, view, clock, otherMetrics } = this.#ports;
    const usage = await ownUsage(this.#ports, this.#options);
    // A failing disk must not hide the other metrics.
    const copies = (await this.#ports.replication?.list().catch(() => [])) ?? [];
    const members = cohortMembers.all().filter(({ isStalledLeader }) => !isStalledLeader);
    const ofDeployments = members.filter(({ record }) => isDeployment(record));
    return [
      ...agentMetrics({
        status: this.status(),
        left: discovery.census().counts.left,
        promiseTable,
        cohortMembers,
      }),
      deadMembers(this.nodes()),
      rebootingMembers(this.nodes(), this.#ports.clock.wallMs()),
      declaredDeployments(directory.heldRecords().filter((record) => isDeployment(record))),
      ...deploymentMetrics(ofDeployments, view, clock.wallMs()),
      storeLeaders(cohortMembers.all(), directory.heldRecords(), this.nodes()),
      missingStoreVoters(members, this.nodes()),
      expectedBackups(members),
      leaderlessDocuments(cohortMembers.all(), directory.heldRecords(), this.nodes()),
      ...this.#failovers.families(ofDeployments),
      ...machineMetrics(usage.machine),
      ...containerMetrics(promiseTable.entries(), usage.containers),
      ...volumeMetrics(copies),
      ...otherMetrics(),
    ];
  }

  /** Adds addresses at which machines of the fleet may appear. Resolves once the addresses are on disk. */
  addFormerAddresses(addresses: readonly string[]): Promise<void> {
    return this.#ports.membership.former.add(addresses);
  }

  async listNodes({ scope, ...selection }: NodesQuery): Promise<NodesPage> {
    const view = scope === "view" && { members: this.#listed() };
    const { members, ...page } = await listMembers(this.#ports, { ...selection, ...view });
    return { nodes: this.nodes(members), ...page };
  }

  nodes(members?: readonly MemberRecord[]): readonly NodeView[] {
    const { id } = this.#options;
    const { labelsAndTaints, membership, runtimes } = this.#ports;
    return this.#listed(members && withUniqueNames(members))
      .map((member) => {
        const { condition, hasFirewall, keepsCopies, shutdown, warnings } = member.meta;
        const view = {
          ...nodeView(withEffectiveStatus(member, id), id, labelsAndTaints.current),
          ...runtimesView(member.id === id ? runtimes.current : advertisedBy(member.meta).runtimes),
          ...(hasFirewall && { hasFirewall }),
          ...(warnings && isUp(member) && { warnings }),
          ...(isRestarting(member) && { isRestarting: true as const }),
          ...(this.#ports.offNodes.has(member.id) && { isOff: true as const }),
          ...(keepsCopies && { keepsCopies }),
          ...(shutdown && { isShuttingDown: true as const }),
          ...omitUndefined({ relays: this.#relayNames(member) }),
          ...membership.deaths.of(member.id),
        };
        // The last gossiped condition is stale once a member stops responding.
        return condition === undefined || member.status !== "alive" ? view : { ...view, condition };
      })
      .sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : a.id < b.id ? -1 : 1));
  }

  #relayNames(member: MemberRecord | undefined): readonly string[] | undefined {
    const { membership, reachability } = this.#ports;
    if (member?.id === this.#options.id && reachability.lacksRelay) return [];
    return member?.meta.relays?.map(
      (id) => (membership.record(id) ?? membership.remembered(id))?.name ?? shortId(id),
    );
  }

  /**
   * Returns the fleet's members without the forgotten ones, which the membership protocol lists as `left` for
   * a while.
   */
  #listed(members = this.#ports.discovery.sample()): readonly MemberRecord[] {
    return members.filter(({ id }) => !this.#ports.keyring.isForgotten(id));
  }

  async invite(
    wanted: InviteRequest,
  ): Promise<{ token: string; expiresAtMs: number; join: readonly string[] }> {
    return this.#issuer.create(wanted);
  }

  async promises(scope: "fleet" | "node", selection: NodeSelection = {}): Promise<PromisesView> {
    if (scope === "node") return { promises: await this.#ports.ownPromises(), unreachable: [] };
    return gatherPromises(this.#ports, selection);
  }
}
