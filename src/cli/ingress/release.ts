/**
 * `muster ingress release`. After a namespace stops declaring a host name, the name stays reserved for that
 * namespace during a grace period. This command ends the reservation early.
 */
import { requireRole } from "../../applying/deployments/permission-check.ts";
import { claimsOfSpec } from "../../model/ingress/claims.ts";
import { wildcardOver, type Owners } from "../../model/ingress/owners.ts";
import { parseHost } from "../../model/ingress/site-values.ts";
import { ingressKey } from "../../model/ingress/status.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { sanitize } from "../../model/sanitize.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { releaseCommand } from "../../client/ingress/blocked-names.ts";
import { OwnersStore } from "../../client/ingress/owners-store.ts";
import { connect, show } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import type { ingressParent } from "./certificate.ts";

export function registerRelease(ingress: ReturnType<typeof ingressParent>, context: CliContext): void {
  ingress
    .command("release")
    .description(
      "release host names that their namespace no longer declares, so that another namespace can use them immediately",
    )
    .argument("<host...>", "host names or wildcards")
    .action(async (typed, _options, command) => {
      const flags = command.optsWithGlobals();
      const hosts = [...new Set(typed.map(hostOf))];
      const client = connect(flags, context);
      await requireRole(client, "operator", "releasing a host name");
      const views = await client.deployments(undefined);
      let released: readonly { readonly host: string; readonly namespace: string }[] = [];
      await new OwnersStore(client.stores, ingressKey).update((owners) => {
        released = hosts.map((host) => ({ host, namespace: formerOwner(host, owners, views) }));
        return new Map([...owners].filter(([host]) => !hosts.includes(host)));
      });
      await show(context, flags, { released }, () =>
        released.map(({ host, namespace }) => `${host}: released from ${sanitize(namespace)}\n`).join(""),
      );
    });
}

function hostOf(typed: string): string {
  const host = parseHost(typed.trim());
  if (!host.ok) throw usageFailure(`${sanitize(typed)} ${host.error}`);
  return host.value;
}

/**
 * Returns the namespace that owns `host`. Throws if no namespace owns the host, or if a deployment of the
 * owning namespace still declares the host.
 */
function formerOwner(host: string, owners: Owners, views: readonly ListedDeployment[]): string {
  const owner = owners.get(host);
  if (owner === undefined)
    throw new ProblemError({
      code: "not-found",
      message: `no namespace owns the host name ${host}`,
      next: owners.has(wildcardOver(host))
        ? `the wildcard ${wildcardOver(host)} covers this host; to release the wildcard, run ${releaseCommand(wildcardOver(host))}`
        : "muster ingress lists the host names",
    });
  // If a deployment's leader does not respond, the deployment's current hosts are unknown. Assume that the
  // deployment still declares the host if `owner.places` assigns one of the host's paths to the deployment.
  const user = views.find(
    (view) =>
      view.namespace === owner.namespace &&
      view.status === "active" &&
      ((isKnown(view) && claimsOfSpec(view.spec).some(({ site }) => site.host === host)) ||
        (view.freshness.source !== "steward" && Object.values(owner.places).includes(deploymentName(view)))),
  );
  if (user === undefined) return owner.namespace;
  throw new ProblemError({
    code: "conflict",
    message: `the deployment ${deploymentName(user)} still declares ${host}; nothing was released`,
    next: `remove ${host} from the deployment's hosts field, or run muster delete ${deploymentName(user)}; then release the host name again`,
  });
}
