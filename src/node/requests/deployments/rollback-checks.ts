/** The reasons to refuse a deployment's rollback that its view shows. */
import { otherDataProblem } from "../../../model/storage/other-data.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Confinement } from "../../../model/permissions/confinement.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { awaitedBy } from "../../../model/storage/volumes.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { editorChangeProblem } from "../admission/editor-dry-run.ts";

/** Refuses any rollback while the deployment's data may be in another volume. */
export function awaitedDataProblem(view: DeploymentView): Problem | undefined {
  const awaited = awaitedBy(view.spec);
  if (awaited === undefined) return undefined;
  const message = `${deploymentName(view)} cannot be rolled back while it waits for ${awaited}`;
  return { code: "conflict", message, next: "apply its earlier file" };
}

/** Predicts why a rollback to version `to` would be refused, apart from admission and quotas. */
export function rollbackProblem(view: DeploymentView, to: number, caller: Confinement): Problem | undefined {
  const former = view.rollout?.former.find(({ version }) => version === to);
  if (former === undefined)
    return { code: "not-found", message: `${deploymentName(view)} has no earlier version ${to}` };
  return (
    (caller.isConfined && editorChangeProblem(view, to)) ??
    awaitedDataProblem(view) ??
    (former.hasOtherData && otherDataProblem(view, to))
  );
}
