import type { MusterClient } from "../../../client/muster-client.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { formatSnapshot } from "../../../model/storage/snapshot.ts";
import type { NodeView } from "../../../model/views.ts";
import type { CliContext } from "../../terminal/console.ts";
import { shortList } from "../../../model/short-list.ts";

const namesMax = 3;

/** Names the snapshots on a node that is drained or leaves. */
export async function noteSnapshots(
  client: MusterClient,
  { console }: CliContext,
  { id, name }: Pick<NodeView, "id" | "name">,
): Promise<void> {
  const { snapshots = [] } = (await client.snapshots.list({ node: id }).catch(ignoreRefusal)) ?? {};
  if (snapshots.length === 0) return;
  const names = shortList(snapshots.map(formatSnapshot), namesMax);
  await console.writeError(
    `note: snapshots stay on the disk of ${name}, and cannot be restored without that node: ${names}\n`,
  );
}
