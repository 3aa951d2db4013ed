/** Writes the restrictions that an object adds to hosts at once, so that the object's write can report a silent ingress. */
import type { MusterClient } from "../../client/muster-client.ts";
import { addsRestriction } from "../../model/ingress/restrictions.ts";
import { lastAppliedKey } from "../schema/rules/metadata-rules.ts";
import type { ObjectKey } from "../object.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import { writeDeployment } from "./reconcile.ts";
import { documentKeyOf, formatRecord, objectInDocument } from "./records.ts";

export function isRestricting({ spec, before }: DeploymentChange): boolean {
  return before?.isUnconfirmed === true || addsRestriction(before?.spec, spec);
}

/** Declares an unchanged spec too, because that repeats the confirmation. `key` is the stored object. */
export async function writeRestrictions(
  client: MusterClient,
  key: ObjectKey,
  changes: readonly DeploymentChange[],
): Promise<void> {
  const write = async (change: DeploymentChange): Promise<unknown> =>
    (await writeDeployment(client, change)) ||
    client.declare(change.spec, { createOnly: false, ...(change.before && { basis: change.before }) });
  const failed = (await Promise.allSettled(changes.map(write))).find((one) => one.status === "rejected");
  if (failed === undefined) return;
  // `kubectl apply` sends nothing for an unchanged object. With a space after its record, it sends a patch.
  const document = await client.documents.get(documentKeyOf(key));
  const stored = document && objectInDocument(document);
  const { annotations = {} } = stored?.object.metadata ?? {};
  if (document && stored && annotations[lastAppliedKey] !== undefined) {
    const changed = { ...annotations, [lastAppliedKey]: `${annotations[lastAppliedKey]} ` };
    const object = { ...stored.object, metadata: { ...stored.object.metadata, annotations: changed } };
    const content = formatRecord({ ...stored, object });
    await client.documents.put({ ...document, content }, { ifMatch: document.etag });
  }
  throw failed.reason;
}
