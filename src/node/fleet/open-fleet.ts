/** The wiring of the modules through which a node finds and reaches the other members. */
import { stretchedDefaults } from "../../core/membership/options.ts";
import type { AgentPorts } from "../agent-ports.ts";
import type { AgentOptions } from "../options.ts";
import { NatTransport } from "../peers/nat-transport.ts";
import { RelayTransport } from "../peers/relay-transport.ts";
import { openDiscovery } from "./discovery/open-discovery.ts";
import { DiscardedList } from "./discarded-list.ts";
import { OffNodes } from "./lost-nodes/off-nodes.ts";
import { currentReach, type Reach } from "./lost-nodes/reach.ts";
import { gossipedMeta, membersBehind } from "./membership/fleet-state.ts";
import { Membership } from "./membership/membership.ts";
import { Reachability } from "./reachability/reachability.ts";
import { WitnessList } from "./witnesses/witness-list.ts";

export interface OpenedFleet extends ReturnType<typeof openDiscovery> {
  /** Reaches members behind NAT too. */
  readonly transport: NatTransport;
  /** Like `transport`, but relays around broken links. */
  readonly relayTransport: RelayTransport;
  readonly membership: Membership;
  readonly reachability: Reachability;
  readonly stored: {
    readonly witnessList: WitnessList;
    readonly offNodes: OffNodes;
    readonly discardedList: DiscardedList;
  };
  readonly reach: () => Reach;
}

export function openFleet(given: AgentPorts, options: AgentOptions, seed: () => number): OpenedFleet {
  const outOfView = options.viewSize === undefined ? undefined : "alive";
  const transport: NatTransport = new NatTransport(
    {
      ...given,
      relaysOf: (node) => reachability.reachable.relaysOf(node),
      isResponding: (id) =>
        (membership.record(id)?.status ?? outOfView) === "alive" && !membership.isCutOff(id),
      onLan: (id) => reachability.lan.get(id),
      ownRelays: () => reachability.relays,
      gateways: () => reachability.gateways,
      received: (from) => reachability.received(from),
    },
    options.id,
  );
  const ports = { ...given, transport };
  const relayTransport: RelayTransport = new RelayTransport({
    ...ports,
    through: (id) => reachability.detourTo(id),
  });
  const run = seed();
  const machineAddresses = (): readonly string[] | undefined => {
    if (!membership.isSettled) return undefined;
    // A census never lowers the version in use, so only the view shows a neighbour that was downgraded.
    const behind = [...opened.discovery.behind(7), ...membersBehind(opened.discovery.sample(), 7)];
    return behind.length > 0 ? [] : ports.machineNetwork.stableAddresses();
  };
  const membership: Membership = new Membership(
    { ...ports, relayTransport, machineAddresses, locate: async (id) => opened.discovery.locate(id) },
    {
      ...options,
      meta: gossipedMeta(options, options.capacity),
      seed: run,
      membership: stretchedDefaults(options.failureTimeoutFactor ?? 1),
    },
  );
  const opened = openDiscovery(
    { ...ports, transport: relayTransport, membership },
    { ...options, run },
    seed,
  );
  const reachability = new Reachability({ ...ports, ...opened, membership }, options);
  const witnessList = new WitnessList({ ...ports, ...opened, membership });
  const offNodes = new OffNodes({ ...ports, ...opened, membership });
  const reach = currentReach({ ...opened, witnessList, offNodes });
  const stored = { witnessList, offNodes, discardedList: new DiscardedList({ ...ports, ...opened }) };
  return { ...opened, transport, relayTransport, membership, reachability, stored, reach };
}
