/** Warns the user when a command changes a deployment that GitOps manages. */
import { deploymentName } from "../../model/deployment/spec.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { managerOf, revertNote } from "../../client/queries/gitops.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { CliContext } from "../terminal/console.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { Key } from "../../applying/declared.ts";
import type { Write } from "../../applying/changes.ts";

/** Prints a note for each write that has changed a managed deployment. */
export type NoteGitops = (writes: readonly Pick<Write, "key" | "response">[]) => Promise<void>;

/**
 * Returns the function that prints the notes. Call `prepareGitopsNotes` before changing the deployments: a
 * deployment's `application` field identifies the GitOps add-on that manages the deployment, and a deletion
 * or a manual apply removes that field.
 */
export async function prepareGitopsNotes(
  context: CliContext,
  flags: { readonly json?: true },
  client: MusterClient,
  keys: readonly Key[],
): Promise<NoteGitops> {
  const notes = new Map<string, { readonly manager: string; readonly note: string }>();
  const namespaces = new Set(flags.json === true ? [] : keys.map(({ namespace }) => namespace));
  for (const namespace of namespaces) {
    const views = ((await client.deployments(namespace).catch(ignoreRefusal)) ?? []).filter(isKnown);
    for (const [manager, managed] of Map.groupBy(views, (view) => managerOf(view, views))) {
      if (manager === undefined) continue;
      const note = await revertNote(client, manager);
      for (const view of managed) notes.set(deploymentName(view), { manager: deploymentName(manager), note });
    }
  }
  return async (writes) => {
    const changed = writes.filter(({ response }) => response.changed).map(({ key }) => deploymentName(key));
    for (const name of changed) {
      const { manager, note } = notes.get(name) ?? {};
      // Skip the note if the command also changed the GitOps add-on itself, as `stop --all` and `delete
      // --all` do. A stopped add-on reverts nothing.
      if (manager !== undefined && !changed.includes(manager))
        await context.console.writeError(`note: ${name}: ${note}\n`);
    }
  };
}
