/** Passes the ingress's traffic reports to the deployments' leaders. A report that finds no leader is dropped. */
import type { AddressedTrafficReport } from "../../model/ingress/traffic.ts";
import { idOfName } from "../../wire/encoding/digest.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import type { EndpointsDriver } from "../endpoints/endpoints-driver.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";

export interface TrafficRelayPorts {
  readonly peers: Peers;
  readonly discovery: Pick<Discovery, "known">;
  readonly cohortMembers: Pick<CohortMembers, "get">;
  readonly endpointsDriver: Pick<EndpointsDriver, "current" | "leaderOf">;
}

const callTimeoutMs = 1_000;

export function serveTrafficReports({ peers, cohortMembers }: TrafficRelayPorts): void {
  peers.handle(methods.traffic, (_from, { group, report }) => {
    cohortMembers.get(group)?.feed({ kind: "traffic", report });
    return {};
  });
}

/** The leader is the node that sends the deployment's routes, so it is known without a lookup, also in a partial view. */
export function relayTraffic(
  { peers, discovery, endpointsDriver }: TrafficRelayPorts,
  { deployment, ...report }: AddressedTrafficReport,
): void {
  const id = idOfName(deployment);
  const [leader, group] = [endpointsDriver.leaderOf(id), endpointsDriver.current(id)?.endpoints?.group];
  if (leader === undefined || group === undefined) return;
  if ((discovery.known(leader)?.meta.protocolVersions[1] ?? 0) >= 7)
    peers.call(leader, methods.traffic, { group, report }, callTimeoutMs).catch(() => {});
}
