/** API requests about the network between machines. */
import type { TraceRequest, NetworkApi } from "../../../api/network.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { helpsField } from "../../../model/problems/advice.ts";
import { noOverlayTaint } from "../../../model/fleet/labels-and-taints.ts";
import { requireComplete } from "../../../model/fleet/listing.ts";
import type { NodeId } from "../../../model/ids.ts";
import type {
  AbsentPortView,
  CopyLinkView,
  HeldPortView,
  NameView,
  NatPathView,
  LossyLinkView,
  NetworkView,
  NodeNetworkView,
  UnresponsivePeerView,
  TraceView,
} from "../../../model/network/network-views.ts";
import { refused, type Outcome } from "../../../model/outcome.ts";
import { absentPlaces } from "../../../model/network/host-port.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Fabric } from "../../../ports/fabric.ts";
import type { OverlayPath } from "../../../ports/overlay.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { jsonAs, jsonOf } from "../../../wire/encoding/codec.ts";
import { nodeNetworkViewSchema } from "../../../wire/views/network.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import type { EndpointsDriver } from "../../endpoints/endpoints-driver.ts";
import type { Peers } from "../../peers/peers.ts";
import { CopyLinks, type CopyLinksPorts } from "./copy-links.ts";
import { isUp } from "../../../model/fleet/member.ts";
import { resolveName } from "./resolve-name.ts";
import type { Network } from "../../network/network.ts";
import { serveTraceRequests } from "../../network/trace/trace-handler.ts";
import { Traces, type TracesPorts } from "../../network/trace/traces.ts";
import { unreachableIn } from "../../fleet/listings.ts";

export interface NetworkRequestsPorts extends TracesPorts, Pick<CopyLinksPorts, "clock" | "prober"> {
  /** Undefined if this machine is not part of the fleet network. */
  readonly network: Network | undefined;
  readonly fabric: Pick<Fabric, "portHolder" | "list">;
  readonly membership: Pick<Membership, "record" | "remembered" | "through" | "packetLoss">;
  readonly endpointsDriver: Pick<EndpointsDriver, "current">;
  readonly peers: Peers;
}

export interface NetworkRequestsOptions {
  readonly id: NodeId;
  readonly name: string;
  readonly fleetPrefix: string;
}

const localOnlyReason = "its agent only connects replicas on the same machine";

export class NetworkRequests implements NetworkApi {
  readonly #ports: NetworkRequestsPorts;
  readonly #self: NetworkRequestsOptions;
  readonly #traces: Traces;
  readonly #copyLinks: CopyLinks;

  constructor(ports: NetworkRequestsPorts, self: NetworkRequestsOptions) {
    this.#ports = ports;
    this.#self = self;
    this.#traces = new Traces(ports, self);
    this.#copyLinks = new CopyLinks(ports, self);
    serveTraceRequests(ports);
    ports.discovery.serve(methods.network);
    ports.peers.handle(methods.network, async () => ({
      json: jsonOf(nodeNetworkViewSchema, await this.#own()),
    }));
  }

  async view(scope: "fleet" | "node"): Promise<NetworkView> {
    // Only this node measures round trips for this request. The other nodes report their last results,
    // because all-to-all probing would be costly in a large fleet.
    await this.#ports.network?.measure();
    const { discovery, namespaces } = this.#ports;
    const open = namespaces.open === undefined ? {} : { openNamespaces: namespaces.open };
    if (scope === "node") return { nodes: [await this.#own()], unreachable: [], ...open };
    const result = await discovery.query(methods.network, {});
    const { rows, isTruncated, coverage } = result;
    requireComplete({ isTruncated }, "request the view of a single node");
    const responses = rows.map(({ member: { id, name, addresses, meta }, response }) => ({
      ...this.#ports.peers.decoded(id, methods.network, () => jsonAs(nodeNetworkViewSchema, response.json)),
      nodeName: name,
      ...(addresses[0] === undefined || meta.relays !== undefined ? {} : { address: addresses[0] }),
    }));
    const paths = (await this.#ports.network?.overlayView())?.paths ?? [];
    const trips = new Map(paths.map(({ node, roundTripMs }) => [node, roundTripMs]));
    const nodes = responses.map((one) => {
      const roundTripMs = trips.get(one.node);
      if (roundTripMs === undefined) return one;
      // This node has just measured a round trip to `one`. If `one` still lists this node as unresponsive,
      // that entry is outdated, so drop it.
      const unresponsivePeers = one.silent?.filter(({ node }) => node !== this.#self.id) ?? [];
      return { ...one, roundTripMs, silent: unresponsivePeers };
    });
    const absentPorts = coverage < 1 ? [] : this.#absentPorts(nodes);
    return {
      nodes: nodes.toSorted((a, b) => (a.nodeName < b.nodeName ? -1 : 1)),
      unreachable: unreachableIn(result),
      ...(absentPorts.length === 0 ? {} : { absentPorts }),
      ...open,
    };
  }

  #absentPorts(nodes: readonly NodeNetworkView[]): readonly AbsentPortView[] {
    return absentPlaces(this.#ports.network?.publishedPorts() ?? [], nodes).map(
      ({ address, port, protocol, namespace, name }) => ({ port, protocol, address, namespace, name }),
    );
  }

  async resolve(query: string, from: string): Promise<Outcome<NameView, Problem>> {
    const { network } = this.#ports;
    if (network?.block === undefined)
      return refused({
        code: "unsupported",
        message: `replicas on ${this.#self.name} cannot resolve the DNS names of deployments: ${network === undefined ? localOnlyReason : network.problem}`,
        ...advise`${{ kind: "look-at-network" }} shows the network status of each machine`,
      });
    return resolveName({ ...this.#ports, names: network.names }, query, from);
  }

  copyLinks(): Promise<readonly CopyLinkView[]> {
    return this.#copyLinks.test();
  }

  trace(request: TraceRequest): Promise<Outcome<TraceView, Problem>> {
    return this.#traces.trace(request);
  }

  async #own(): Promise<NodeNetworkView> {
    const { network } = this.#ports;
    const { id, name } = this.#self;
    if (network === undefined) return localOnlyView(id, name, localOnlyReason);
    const view = await network.overlayView();
    const {
      problem,
      encryption,
      plain = [],
      mtuBytes,
      repairs,
      problems = [],
      paths = [],
      firewall = [],
    } = view;
    const { block } = network;
    // The cause of the taint also explains why no peer replies.
    const tainted = network.nat.problem(view);
    const why = tainted ?? problem ?? network.problem;
    const overlaps = network.overlaps();
    return {
      node: id,
      nodeName: name,
      ...omitUndefined({ block }),
      encryption,
      plain,
      mtuBytes,
      ...this.#natPaths(paths),
      silent: tainted === undefined ? this.#unresponsivePeers(paths) : [],
      ...this.#lossyLinks(),
      problems: [
        ...(why === undefined ? [] : [why]),
        ...(tainted === undefined ? problems : []),
        ...overlaps.map(({ next }) => next),
        ...this.#relayProblems(),
      ],
      ...helpsField(overlaps.flatMap(({ helps = [] }) => helps)),
      repairs,
      heldPorts: await this.#heldPorts(network),
      ...(firewall.length === 0 ? {} : { firewall }),
      addresses: network.machineAddresses(),
    };
  }

  #lossyLinks(): Pick<NodeNetworkView, "lossyLinks"> {
    const { packetLoss } = this.#ports.membership;
    const lossyLinks = this.#ports.discovery
      .sample()
      .filter(isUp)
      .flatMap(({ id, name }): LossyLinkView[] => {
        const percent = packetLoss.percent(id);
        const isAvoided = packetLoss.verdict.avoided.has(id);
        return percent === undefined ? [] : [{ node: id, nodeName: name, percent, isAvoided }];
      });
    return lossyLinks.length === 0 ? {} : { lossyLinks };
  }

  #natPaths(paths: readonly OverlayPath[]): Pick<NodeNetworkView, "paths"> {
    const { membership } = this.#ports;
    if (membership.record(this.#self.id)?.meta.relays === undefined) return {};
    const views = paths
      .filter(({ roundTripMs }) => roundTripMs !== undefined)
      .map(({ node, nat, relay }): NatPathView => {
        const peer = { node, nodeName: membership.record(node)?.name ?? node };
        if (relay !== undefined) return { ...peer, kind: "relayed", relayName: relay.name };
        return { ...peer, kind: nat === "both" ? "punched" : "direct" };
      });
    return { paths: views.toSorted((a, b) => (a.nodeName < b.nodeName ? -1 : 1)) };
  }

  #unresponsivePeers(paths: readonly OverlayPath[]): readonly UnresponsivePeerView[] {
    // A member at the edge of a partial view may not have this node in its own view.
    const isUsed = (node: NodeId): boolean => this.#ports.network?.tunnels?.has(node) ?? true;
    const unresponsivePeers = paths.filter(
      ({ node, roundTripMs, isRefused }) =>
        roundTripMs === undefined && isRefused === undefined && isUsed(node),
    );
    if (unresponsivePeers.length === 0) return [];
    const { membership } = this.#ports;
    return unresponsivePeers.flatMap(({ node, address, port, isHeard }) => {
      // On a lossy link, a missing reply does not mean that a port is blocked.
      if (membership.packetLoss.percent(node) !== undefined) return [];
      const { name = node, meta } = membership.remembered(node) ?? {};
      // A node outside the overlay is not expected to reply, and reports the cause itself.
      if (meta?.relays !== undefined && meta.taints?.includes(noOverlayTaint) === true) return [];
      return { node, nodeName: name, address, port, isHeard };
    });
  }

  /** Returns a problem message for each machine that this agent reaches only through a relay. */
  #relayProblems(): readonly string[] {
    const { membership, discovery } = this.#ports;
    return discovery.sample().flatMap(({ id, name }) => {
      const relay = membership.through(id);
      return relay === undefined
        ? []
        : [`no direct connection to ${name}: its agent is reached through another machine`];
    });
  }

  async #heldPorts(network: Network): Promise<readonly HeldPortView[]> {
    const held: HeldPortView[] = [];
    for (const published of network.publishedPorts()) {
      const { holder, local: _, ...view } = published;
      const { namespace, name } = view;
      // Even if no other deployment has the port, a host process may be using it.
      const other = holder ?? (await this.#ports.fabric.portHolder(published));
      if (other !== undefined && other.split(",")[0] !== `${namespace}/${name}`)
        held.push({ ...view, holder: other });
    }
    return held;
  }
}

function localOnlyView(node: NodeId, nodeName: string, problem: string): NodeNetworkView {
  const nothing = { encryption: "none", mtuBytes: 0, repairs: [], heldPorts: [] } as const;
  return { node, nodeName, ...nothing, problems: [problem] };
}
