/** Reads and undoes an application's releases for both dashboards. The agent checks the user's role on each call. */
import { readReleases } from "../../../applying/releases/history.ts";
import { planUndo, undoRelease } from "../../../applying/releases/undo.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { managerOf, revertNote } from "../../../client/queries/gitops.ts";
import type { Release } from "../../../model/deployment/release.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ignoreNotFound, ProblemError } from "../../../model/problems/problem.ts";
import type { Named, UndoPreview, UndoTarget } from "../page-messages.ts";

export async function listReleases(
  client: MusterClient,
  { namespace, name }: Named,
): Promise<readonly Release[]> {
  return (await readReleases(client, { namespace, application: name })).toReversed();
}

export async function previewUndo(
  client: MusterClient,
  { namespace, name, to }: UndoTarget,
): Promise<UndoPreview> {
  const plan = await planUndo(client, { namespace, application: name }, omitUndefined({ to }));
  const owner = await client.inspect({ namespace, name }).catch(ignoreNotFound);
  const manager = owner && managerOf({ name: "", spec: { application: name } }, [owner]);
  const revertWarning = manager && (await revertNote(client, manager));
  return { plan, digest: Bun.SHA256.hash(JSON.stringify(plan), "hex"), revertWarning };
}

/** Resolves with notes once the fleet has accepted every step. */
export async function sendReleaseUndo(
  client: MusterClient,
  target: UndoTarget,
  confirmedDigest: string,
): Promise<readonly string[]> {
  const { plan, digest, revertWarning } = await previewUndo(client, target);
  const { namespace, application, from, to } = plan;
  if (digest !== confirmedDigest)
    throw new ProblemError({
      code: "conflict",
      message: `${application} has changed since the plan was made, so nothing was undone`,
      next: "check the new plan, and confirm again",
    });
  const { refusals } = await undoRelease(client, { namespace, application }, { from, to });
  if (refusals.length > 0)
    throw new ProblemError({
      code: "conflict",
      message: `the undo of ${application} is incomplete: ${refusals.map(errorMessage).join("; ")}`,
      next: "repeat the undo to finish it",
    });
  return revertWarning === undefined ? [] : [revertWarning];
}
