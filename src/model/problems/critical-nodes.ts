/** The nodes that a deployment cannot lose, because its replicas need their data or their votes. */
import type { DeploymentView } from "../views.ts";
import { criticalNodes, isActiveSlot, type ViewWithCopies } from "./copies-diagnosis.ts";

/** Like `criticalNodes`, but includes the nodes that have the plain volumes of replicas or of a scheduled job. */
export function stopsWithout(
  view: ViewWithCopies & Pick<DeploymentView, "homes" | "job">,
): readonly string[] {
  const { homes: dataNodes = [], copies = [], job } = view;
  const plain = dataNodes.filter(
    ({ replica }) =>
      !copies.some((slot) => slot.replica === replica) &&
      (job === undefined ? isActiveSlot(view, replica) : (job.nextDueMs ?? job.working) !== undefined),
  );
  return [...new Set([...criticalNodes(view), ...plain.map(({ nodeName }) => nodeName)])].toSorted();
}
