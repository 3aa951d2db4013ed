/**
 * The check with which a drain refuses to destroy files in unnamed volumes: `VOLUME` paths of an
 * image that have no mount, and are lost when their replica moves.
 */
import { isSameName } from "../../model/fleet/member.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { uncheckedDataProblem, unnamedDataProblem } from "../../model/storage/unnamed-data.ts";
import type { MusterClient } from "../muster-client.ts";
import { unresponsiveNodes } from "./unresponsive-nodes.ts";
import { heldOn } from "../waiting/drained.ts";

/**
 * Rejects if a replica that would leave the machine has files in an unnamed volume. Also rejects if the check
 * is impossible because the machine is alive but does not respond. `wanted` is the machine's name or an ID
 * prefix.
 */
export async function refuseUnnamedData(
  client: MusterClient,
  wanted: string,
  movesData: boolean,
): Promise<void> {
  const isWanted = (id: string, name: string): boolean =>
    isSameName(name, wanted) || (wanted.length >= 4 && id.startsWith(wanted));
  const { promises, unreachable } = await client.promises("fleet", { node: wanted });
  const silent = (await unresponsiveNodes(client, unreachable, { node: wanted })).find(({ id, name }) =>
    isWanted(id, name),
  );
  const unchecked = silent && uncheckedDataProblem(`draining ${silent.name}`, [silent.name]);
  if (unchecked !== undefined) throw new ProblemError(unchecked);
  const holders = promises.filter(
    ({ node, nodeName, unnamedData }) => unnamedData !== undefined && isWanted(node, nodeName),
  );
  const [first] = holders;
  if (first === undefined) return;
  const { going, staying } = heldOn(first.node, await client.deployments(undefined), promises);
  const moved = staying.filter(({ hasData }) => movesData && hasData);
  const leaving = new Set([...going, ...moved].map(({ replica }) => replica));
  const problem = unnamedDataProblem(
    `draining ${first.nodeName}`,
    holders.filter((one) => leaving.has(`${deploymentName(one)}/${one.replica}`)),
  );
  if (problem !== undefined) throw new ProblemError(problem);
}
