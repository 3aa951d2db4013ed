/** Deletes the holder of a volume that has become a plain shared volume again. */
import type { LeaderStep } from "../leader/leader-step.ts";
import { isRunning } from "../state.ts";

export function deleteExportedHolder({ state, propose, isInFlight }: LeaderStep): void {
  const { spec, status, promises, templateHash, index } = state;
  if (spec.holder === undefined || spec.template.copies !== undefined || status !== "active") return;
  // A declaration that is in flight may add `copies` again.
  if (isInFlight("delete") || isInFlight("declare")) return;
  if (promises.values().some((one) => one.templateHash === templateHash && isRunning(one)))
    propose({ kind: "delete", requestId: `exported/${index}` });
}
