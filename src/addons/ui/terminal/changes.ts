/** Sends a confirmed change, as `muster scale`, `muster restart` and `muster rollout undo` do. */
import { tagsOfRestart } from "../../../applying/deployments/moved-tags.ts";
import { scale } from "../../../applying/volumes/scale.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { counted } from "../../../format/counting.ts";
import { returnedValueNotes } from "../../../format/rollback-notes.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { managementNotes } from "../server/deployment-details.ts";
import { sendReleaseUndo } from "../server/releases.ts";
import { formatUndoTarget } from "../state/release-texts.ts";
import type { Change, Notice, ReleaseUndo, Undo } from "./state.ts";

/** Resolves with the message to show. */
export async function sendChange(client: MusterClient, change: Change | ReleaseUndo): Promise<Notice> {
  if (change.kind === "undo-release") {
    const [warning] = await sendReleaseUndo(client, change.target, change.digest);
    return noticeOf(`Returning ${formatUndoTarget(change.plan)}.`, [], warning);
  }
  const { key, label } = change;
  if (change.kind === "undo") return sendUndo(client, change);
  if (change.kind === "scale") {
    const [warning] = await managementNotes(client, key);
    const { desired, notes } = await scale(client, key, change.to);
    return noticeOf(`${label} is scaled to ${counted(desired, "replica")}.`, notes, warning);
  }
  const { pins } = await tagsOfRestart(client, key, {});
  const { notes } = await client.restart(key, pins);
  return noticeOf(`${label} is being restarted.`, notes);
}

async function sendUndo(
  client: MusterClient,
  { key, label, view, to, revertWarning }: Undo,
): Promise<Notice> {
  // The API has no conditional rollback, so this check covers only the time for which the prompt was open.
  if (declaredVersion(await client.inspect(key)) !== declaredVersion(view))
    throw new CommandFailure({
      code: "conflict",
      message: `${label} was updated while the prompt was open, so nothing was rolled back`,
      next: "press u to see its versions again",
    });
  const { changed, notes } = await client.steer(key, { kind: "undo", to });
  if (!changed) return noticeOf("Nothing was changed.", notes);
  if (to === view.rollout?.version)
    return noticeOf(`The waiting update of ${label} is cancelled.`, notes, revertWarning);
  const valueNotes = returnedValueNotes(await client.inspect(key).catch(() => undefined));
  return noticeOf(`${label} is rolling back to version ${to}.`, [...notes, ...valueNotes], revertWarning);
}

function declaredVersion({ id, templateHash, heldUpdate }: DeploymentView): string {
  return `${id} ${templateHash} ${heldUpdate?.templateHash}`;
}

function noticeOf(result: string, notes: readonly string[], warning?: string): Notice {
  const remarks = warning === undefined ? notes : [warning, ...notes];
  return { text: `${result} ${remarks.join("; ")}`.trimEnd(), isBad: warning !== undefined };
}
