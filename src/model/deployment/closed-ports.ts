/** Finds replicas that count as ready only because the wait for their ports has timed out. */
import { isCause } from "../causes/parse.ts";
import type { DeploymentView } from "../views.ts";

/** Returns the status message of such a replica. The node clears the message once a port opens. */
export function closedPortsWarning({ replicas }: Pick<DeploymentView, "replicas">): string | undefined {
  return replicas
    .flatMap(({ phase, containers }) => (phase === "running" ? containers : []))
    .find(({ message }) => isCause(message, "ready-without-port"))?.message;
}
