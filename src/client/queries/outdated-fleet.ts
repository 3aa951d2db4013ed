/** Recognizes a fleet that is too old for this client. */
import { isOutdated, oldestRelease } from "../../model/fleet/protocol.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import type { NodeView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";

type OutdatedFleet = Problem & { readonly next: string };

/** An agent of this release lists an outdated machine as dead, so a live one shows that the fleet itself is older. */
export function outdatedFleetProblem(nodes: readonly NodeView[]): OutdatedFleet | undefined {
  const old = nodes.find(
    ({ status, protocol }) =>
      (status === "alive" || status === "suspect") && protocol !== undefined && isOutdated(protocol),
  );
  return old && tooOld(old.name, old.version);
}

/** Judges an agent by its version alone, because an outdated agent may lack the route that lists nodes. */
export function outdatedAgentProblem(version: string): OutdatedFleet | undefined {
  // A range matches no version with a suffix such as `-dev`.
  const isOld = Bun.semver.satisfies(version.replace(/-.*/, ""), `<${oldestRelease}`);
  return isOld ? tooOld("the agent", version) : undefined;
}

function tooOld(machine: string, version: string): OutdatedFleet {
  return {
    code: "unsupported",
    message: `${machine} runs ${version}, which is too old for this muster command`,
    next: `first upgrade all machines to ${oldestRelease}, one release at a time, with the muster command of that release`,
  };
}

/** Precedes a change that an outdated fleet would accept, but could not carry out safely. Returns the nodes. */
export async function refuseOutdatedFleet(client: MusterClient): Promise<readonly NodeView[]> {
  const nodes = await client.reachableNodes({ scope: "view" });
  const problem = outdatedFleetProblem(nodes);
  if (problem !== undefined) throw new ProblemError(problem);
  return nodes;
}
