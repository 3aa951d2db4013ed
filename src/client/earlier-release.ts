/** Adapts declarations to a fleet in which a machine still has protocol 6. */
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import { isBehind, privatePortProblem } from "../model/fleet/protocol.ts";
import { withoutExposure } from "../model/network/exposure.ts";
import { ProblemError, ignoreRefusal } from "../model/problems/problem.ts";
import type { NodeView, StatusView } from "../model/views.ts";

interface Client {
  nodes(): Promise<readonly NodeView[]>;
}

/** Returns the names of the machines without protocol 7. A program that may not list them leaves this to its agent. */
export async function machinesBehind(client: Client): Promise<readonly string[]> {
  return ((await client.nodes().catch(ignoreRefusal)) ?? []).flatMap(({ name, status, protocol = 0 }) =>
    status !== "left" && isBehind(protocol, 7) ? name : [],
  );
}

/** Returns the spec without `exposure` if the fleet lacks it. An older agent would refuse the unknown field. */
export async function asSupported(client: Client, spec: DeploymentSpec): Promise<DeploymentSpec> {
  const behind = Object.keys(spec.exposure ?? {}).length === 0 ? undefined : await machinesBehind(client);
  const supported = behind?.length === 0 ? spec : withoutExposure(spec);
  if (supported === undefined) throw new ProblemError(privatePortProblem(spec, behind ?? []));
  return supported;
}

/** Returns whether every machine has protocol 7. A fleet with partial views may be unable to list its machines. */
export async function isUpgraded(client: Client & { status(): Promise<StatusView> }): Promise<boolean> {
  return ((await client.status()).view?.protocol ?? 0) >= 7 || (await machinesBehind(client)).length === 0;
}
