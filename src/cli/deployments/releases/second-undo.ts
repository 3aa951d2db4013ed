/** The warning for an undo of a deployment that follows another undo, and so restores the version that was undone. */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { isCause } from "../../../model/causes/parse.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { announceLoss } from "../../terminal/confirm.ts";
import type { CliContext } from "../../terminal/console.ts";

/** Asks on a terminal. A script gets a note, because it may alternate between two versions on purpose. */
export async function warnOfSecondUndo(
  { console }: CliContext,
  client: MusterClient,
  key: DeploymentKey,
  flags: { readonly json?: true },
): Promise<void> {
  const { rollout, heldUpdate, job } = (await client.inspect(key).catch(ignoreRefusal)) ?? {};
  const undone = rollout?.former.at(-1);
  if (undone === undefined || heldUpdate !== undefined || (job === undefined && undone.outcome !== "ran"))
    return;
  const query = { follow: false, sinceIndex: 0, signal: console.interrupted };
  const events = await Array.fromAsync(client.events(key, query)).catch(ignoreRefusal);
  if (events?.some(({ atMs, cause }) => atMs === rollout?.declaredMs && isCause(cause, "rollback")) !== true)
    return;
  const warning = `${deploymentName(key)} was already rolled back; this undo returns to version ${undone.version} (${undone.images}), which was undone`;
  await announceLoss(console, flags, [warning], "--to VERSION");
}
