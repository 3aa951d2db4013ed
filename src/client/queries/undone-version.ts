/** Finds the version that a deployment's latest rollback replaced. Another rollback would restore that version. */
import { isCause } from "../../model/causes/parse.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { DeploymentView, FormerVersionView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";

export async function undoneVersion(
  client: MusterClient,
  view: DeploymentView,
  signal: AbortSignal,
): Promise<FormerVersionView | undefined> {
  const { rollout, heldUpdate, job } = view;
  const last = rollout?.former.at(-1);
  if (last === undefined || heldUpdate !== undefined || (job === undefined && last.outcome !== "ran"))
    return undefined;
  const query = { follow: false, sinceIndex: 0, signal };
  const events = (await Array.fromAsync(client.events(view, query)).catch(ignoreRefusal)) ?? [];
  return events.some(({ atMs, cause }) => atMs === rollout?.declaredMs && isCause(cause, "rollback"))
    ? last
    : undefined;
}
