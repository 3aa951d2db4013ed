/** Finds the fields that an undo has changed. The API has no earlier templates, so this runs after the writes. */
import type { MusterClient } from "../../client/muster-client.ts";
import { differences } from "../../manifest/differences.ts";
import { haveSameDigests } from "../../model/images/pin.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { Prepared } from "./undo-plan.ts";

/** Returns the paths that `plan` would print, by deployment. Omits a deployment that cannot be read. */
export async function undoneFields(
  client: MusterClient,
  { deployments }: Prepared,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const fields = new Map<string, readonly string[]>();
  await Promise.all(
    deployments.map(async ({ view: before, decision }) => {
      if (before === undefined || decision.text === undefined) return;
      const after = await client.inspect(before).catch(ignoreRefusal);
      if (after === undefined) return;
      const moved = (after.pins ?? []).filter((pin) => !haveSameDigests([pin], before.pins));
      fields.set(before.name, [
        ...differences(before.spec, after.spec).map(({ path }) => path),
        ...moved.map(({ image }) => `digest of ${image}`),
      ]);
    }),
  );
  return fields;
}
