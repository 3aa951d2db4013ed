/** Lists the machines for a backup, and checks that enough of them respond. */
import type { Backup } from "../../../backup/backup-file.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { formatUnreached } from "../../../model/fleet/listing.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { witnessCount } from "../../../model/fleet/witness.ts";
import { shortList } from "../../../model/short-list.ts";

interface Machines {
  readonly members: Backup["members"];
  /** A description of the content that the backup may lack. Empty if the node reaches most of the fleet. */
  readonly hidden: readonly string[];
}

/**
 * The lists of deployments, stores and documents omit, without an error, whatever only the other side of a
 * partition knows. This function therefore throws ProblemError in a minority, unless `isPartial` is set.
 */
export async function listMachines(client: MusterClient, isPartial: boolean): Promise<Machines> {
  let isInMinority = false;
  client.onStale = () => (isInMinority = true);
  const { nodes, coverage = 1 } = await client.listNodes({});
  client.onStale = undefined;
  const present = nodes.filter(({ status }) => status !== "left");
  const members = present.map(({ name, addresses }) => ({ name, addresses }));
  // A confirmation ends the minority, but all directory nodes of a record may be off.
  const mayLackRecords = present.filter(({ isOff }) => isOff).length >= witnessCount;
  if (!isInMinority && !mayLackRecords && coverage === 1) return { members, hidden: [] };
  const { lost = 0 } = (await client.status()).members;
  const silent = present.filter(({ status }) => status !== "alive").map(({ name }) => name);
  const names =
    lost === 0 && silent.length > 0 ? shortList(silent.toSorted(), 5) : "half of the fleet or more";
  const unreached = coverage < 1 ? formatUnreached(coverage) : names;
  if (!isPartial)
    throw new ProblemError({
      code: "unreachable",
      message: `no backup was written: ${unreached} did not respond, so the backup could omit deployments and stores`,
      next: "run the command on another machine, try again when those machines respond, or add --partial",
    });
  return { members, hidden: [`anything known only to the machines that did not respond (${unreached})`] };
}
