/** Pod tokens do not expire, and editors and deployed images can read them. A user who loses that role therefore keeps valid tokens. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { AccessChange } from "../../model/permissions/access.ts";
import { hasRoleIn } from "../../model/permissions/caller.ts";
import { leaseStoreName as podApi } from "../../model/storage/store.ts";

/** Returns a note for each namespace that has pod tokens, and in which the user can no longer deploy. */
export async function podTokenNotes(
  client: MusterClient,
  { name, before, grant }: AccessChange,
): Promise<string[]> {
  if (before === undefined || before.role === "viewer") return [];
  const { credentialsDocumentOf } = await import("../../kubernetes/pod-api/credentials.ts");
  // The signing keys outlive the add-on, so their documents count, and not its deployments.
  const { namespace: home, name: prefix } = credentialsDocumentOf("");
  // The change has succeeded, and may have ended the caller's own access.
  const documents = await client.documents.list(home).catch(() => []);
  return documents
    .flatMap((document) => (document.name.startsWith(prefix) ? document.name.slice(prefix.length) : []))
    .filter((one) => hasRoleIn(before, "deployer", one) && !(grant && hasRoleIn(grant, "deployer", one)))
    .map((namespace) =>
      [
        `note: ${name} may have copied the tokens of pods in ${namespace}, which stay valid. To invalidate them, run:`,
        `  muster remove ${namespace}/${podApi}`,
        `  muster document rm ${home}/${prefix}${namespace}`,
        `  muster add ${podApi} -n ${namespace}`,
        "Then restart the pods that use the API.\n",
      ].join("\n"),
    );
}
