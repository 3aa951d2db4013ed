/** Finds the taken ports that an editor cannot see, because another namespace or a host process holds them. */
import type { MusterClient } from "../../client/muster-client.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { KubernetesObject } from "../object.ts";
import { assignPorts, publishedPortsOf } from "../translate/node-ports.ts";

const roundsMax = 16;

/** Asks the agent, in dry runs, about each port that the Service would get. Adds the refused ones to `taken`. */
export async function addHiddenPorts(
  client: MusterClient,
  service: KubernetesObject,
  taken: Set<string>,
): Promise<void> {
  const key = { namespace: service.metadata.namespace ?? "default", name: "muster-port-check" };
  for (let round = 0, known = -1; round < roundsMax && taken.size > known; round++) {
    known = taken.size;
    const assigned = assignPorts(service, undefined, (port, protocol) => taken.has(`${port}/${protocol}`));
    for (const { port, protocol } of publishedPortsOf(assigned.service)) {
      const template = singleContainer({
        image: "scratch",
        ports: [{ container: port, published: port, protocol }],
      });
      await client.dryRun({ ...key, replicas: 0, template }).catch((error: unknown) => {
        if (!(error instanceof ProblemError)) throw error;
        if (error.problem.code === "unplaceable") taken.add(`${port}/${protocol}`);
      });
    }
  }
}
