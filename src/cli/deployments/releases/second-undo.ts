/** The warning for an undo of a deployment that follows another undo, and so restores the version that was undone. */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { announceLoss } from "../../terminal/confirm.ts";
import type { CliContext } from "../../terminal/console.ts";
import { undoneVersion } from "../../../client/queries/undone-version.ts";

/** Asks on a terminal. A script gets a note, because it may alternate between two versions on purpose. */
export async function warnOfSecondUndo(
  { console }: CliContext,
  client: MusterClient,
  key: DeploymentKey,
  flags: { readonly json?: true },
): Promise<void> {
  const view = await client.inspect(key).catch(ignoreRefusal);
  const undone = view && (await undoneVersion(client, view, console.interrupted));
  if (undone === undefined) return;
  const warning = `${deploymentName(key)} was already rolled back; this undo returns to version ${undone.version} (${undone.images}), which was undone`;
  await announceLoss(console, flags, [warning], "--to VERSION");
}
