/** Fetches the fleet state that is needed, besides the deployments' views, to diagnose their problems. */
import type { NetworkView } from "../../model/network/network-views.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { DiagnosisContext } from "../../model/problems/diagnosis.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { offSiteCovered } from "./backup-coverage.ts";
import { allPortsOf } from "../../model/network/published-aliases.ts";
import { keptPortProblems } from "../../model/problems/kept-ports.ts";
import { isUpgraded } from "../earlier-release.ts";

export async function diagnosisContextOf(
  client: MusterClient,
  views: readonly DeploymentView[],
): Promise<DiagnosisContext> {
  const network = await fleetNetworkView(client, { isNeeded: views.some(({ spec }) => isPublished(spec)) });
  const [only] = views.length === 1 ? views : [];
  const awaitsData = only?.obstacles?.some(({ kind }) => kind === "data-away") === true;
  const around = awaitsData ? (await client.deployments(only.namespace)).filter(isKnown) : views;
  const showsKeptPorts = views.flatMap(keptPortProblems).length > 0 && (await isUpgraded(client));
  return { others: views, network, backedUp: offSiteCovered(around), showsKeptPorts, nowMs: Date.now() };
}

export function isPublished(spec: Pick<DeploymentSpec, "template">): boolean {
  return allPortsOf(spec).some(({ published }) => published !== undefined);
}

/**
 * Returns the network status of all nodes, but only if `isNeeded` is set or a node reports a firewall. The
 * query is expensive: it goes to every node, and waits for any node that has just become unresponsive.
 */
export async function fleetNetworkView(
  client: MusterClient,
  { isNeeded }: { readonly isNeeded: boolean },
): Promise<NetworkView | undefined> {
  try {
    const matters =
      isNeeded || (await client.nodes({ scope: "view" })).some(({ hasFirewall }) => hasFirewall);
    return matters ? await client.network("fleet") : undefined;
  } catch (error) {
    return ignoreRefusal(error);
  }
}
