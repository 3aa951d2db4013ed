/**
 * Keeps a Compose file with Traefik's `forwardauth` valid while a machine runs 0.4.0. That release accepted the
 * file without those routers, and the agent refuses `auth` until all machines support it.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { oldestProtocol } from "../../model/fleet/protocol.ts";
import { hostItemsOf, withHosts } from "../../model/ingress/claims.ts";
import { unverifiedFields } from "../../model/ingress/verifiers.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { Note } from "../note.ts";

const hasAuth = (spec: DeploymentSpec): boolean => hostItemsOf(spec).some((item) => "auth" in item);

/** Closes the hosts with `auth` if a machine is too old for that field, unless the deployment uses it already. */
export async function withSupportedAuth(
  client: MusterClient,
  spec: DeploymentSpec,
): Promise<{ readonly spec: DeploymentSpec; readonly notes: readonly Note[] }> {
  const nodes = hasAuth(spec) ? await client.reachableNodes({ scope: "view" }) : [];
  const old = nodes.find(({ status, protocol = Infinity }) => status !== "left" && protocol < oldestProtocol);
  const view = old && (await client.inspect(spec).catch(ignoreRefusal));
  if (old === undefined || (view?.status === "active" && hasAuth(view.spec))) return { spec, notes: [] };
  const items = hostItemsOf(spec).map(({ auth, ...item }) =>
    auth === undefined ? item : { ...item, ...unverifiedFields },
  );
  const reason = `the routers with forwardauth get 503, because ${old.name} runs ${old.version}: upgrade all machines, and apply again`;
  return { spec: withHosts(spec, items), notes: [{ kind: "host-port", reason }] };
}
