/** The documents that mark a namespace whose data is incomplete, because a clone or a deletion has not finished. */
import type { MusterClient } from "../../client/muster-client.ts";
import { hasCode, ProblemError } from "../../model/problems/problem.ts";

/** The content is the source's namespace. */
export const unfinishedCloneName = "muster-unfinished-clone";
export const unfinishedDeletionName = "muster-unfinished-deletion";

/** Returns the marker's content. A viewer reads no documents, and a minority of the machines cannot rule one out. */
export async function readMarker(
  client: MusterClient,
  namespace: string,
  name: string,
): Promise<string | undefined> {
  const document = await client.documents.get({ namespace, name }).catch((error: unknown) => {
    if (!hasCode(error, "forbidden", "no-quorum")) throw error;
  });
  return document?.content;
}

/** Throws ProblemError if new data in one of these namespaces could be mixed with data that was to be deleted. */
export async function refuseUnfinishedDeletions(
  client: MusterClient,
  keys: readonly { readonly namespace: string }[],
): Promise<void> {
  for (const namespace of new Set(keys.map((key) => key.namespace)))
    if ((await readMarker(client, namespace, unfinishedDeletionName)) !== undefined)
      throw new ProblemError({
        code: "conflict",
        message: `the deletion of the namespace ${namespace} has not finished, so a machine may still have its old volumes; nothing was changed`,
        next: `repeat the command that deletes the namespace with its volumes; to use the remaining data instead, run muster document rm ${namespace}/${unfinishedDeletionName}`,
      });
}
