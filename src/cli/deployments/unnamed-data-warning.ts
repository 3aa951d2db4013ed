/** The warning of commands that remove replicas with files in unnamed volumes. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { findUnnamedData } from "../../client/queries/unnamed-data.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { unnamedDataWarning } from "../../model/storage/unnamed-data.ts";
import type { DeploymentView } from "../../model/views.ts";
import { announceLoss } from "../terminal/confirm.ts";
import type { CliContext } from "../terminal/console.ts";
import { discardOption } from "../terminal/discard-option.ts";
import type { DiscardOption } from "../../model/storage/volume-move.ts";

interface Removal {
  /** The subject of the warning, such as "the restart". */
  readonly action: string;
  readonly keys: readonly DeploymentKey[];
  /** Returns the view with only the replicas that are removed. The default is all replicas. */
  readonly select?: (view: DeploymentView) => DeploymentView;
  readonly advice?: string;
}

/** Asks on a terminal, and otherwise prints a note. A script is not refused, because it names the deployments itself. */
export async function warnOfUnnamedData(
  { console }: CliContext,
  client: MusterClient,
  flags: DiscardOption & { readonly json?: true },
  { action, keys, select = (view) => view, advice = "muster cp copies them out" }: Removal,
): Promise<void> {
  if (flags.discardUnnamed === true) return;
  const views = await Promise.all(keys.map((key) => client.inspect(key).catch(ignoreRefusal)));
  const report = await findUnnamedData(
    client,
    views.flatMap((view) => (view === undefined ? [] : select(view))),
  );
  const warning = unnamedDataWarning(action, report);
  if (warning !== undefined) await announceLoss(console, flags, [`${warning}; ${advice}`], discardOption[0]);
}
