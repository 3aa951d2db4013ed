/** Keeps the backups of operator-only data out of the volumes that editors can read. */
import type { NamespaceState } from "../../../addons/backup/namespace-state.ts";
import { CommandFailure } from "../../../client/failures.ts";
import { joined } from "../../../format/counting.ts";
import { viewProblem } from "../../../model/permissions/confinement.ts";
import { formatData, type DataRef } from "../../../model/storage/snapshot.ts";
import { deploymentsOf } from "../../../model/storage/volumes.ts";
import { printNotes, type Invocation } from "../snapshots/progress.ts";
import { countsAsEditor } from "../../../model/permissions/caller.ts";
import { anySelects } from "../../../model/permissions/namespace-pattern.ts";

interface Side {
  readonly state: NamespaceState;
  readonly data: DataRef;
}

const usersOf = ({ state, data }: Side) => deploymentsOf(data, state.views, { withShared: true });
const isOperatorOnly = (side: Side): boolean => usersOf(side).some((view) => viewProblem(view) !== undefined);

/** Refuses if editors would gain access to the source. Warns if the source's deployment no longer shows that. */
export async function checkEditors(
  { client, context, flags }: Invocation,
  source: Side,
  target: Side,
): Promise<void> {
  const isDeclared = usersOf(source).length > 0;
  if ((isDeclared && !isOperatorOnly(source)) || isOperatorOnly(target)) return;
  const { namespace } = target.data;
  const editors = (await client.access()).access
    .filter((one) => countsAsEditor(one) && anySelects(one.namespaces, namespace))
    .map(({ name }) => name);
  if (editors.length === 0) return;
  const [from, into] = [formatData(source.data), formatData(target.data)];
  if (!isDeclared)
    return printNotes(context, flags, [
      `the editors of ${namespace} (${joined(editors)}) can read ${into}, even if only operators could read ${from}`,
    ]);
  throw new CommandFailure({
    code: "forbidden",
    message: `only operators have access to ${from}, but the editors of ${namespace} (${joined(editors)}) could read ${into}; nothing was changed`,
    next: "choose a target in a namespace without editors, or a deployment that only operators can change",
  });
}
