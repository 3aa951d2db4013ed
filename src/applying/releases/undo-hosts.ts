/** Finds the host names that an undo can return to their earlier deployments without downtime. */
import { writeSameVolume } from "../deployments/handover.ts";
import { hostMovesOf, type HostMove } from "../deployments/host-moves.ts";
import { conflictingPorts } from "../deployments/port-conflicts.ts";
import type { Prepared } from "./undo-plan.ts";
import { specsAfter } from "./undo-volumes.ts";

/** A deployment that the undo stops keeps serving meanwhile, unless another one needs its port or volume. */
export function hostMovesOfUndo({ plan: { namespace }, deployments }: Prepared): readonly HostMove[] {
  const changed = deployments.filter(({ decision }) => decision.text !== undefined);
  const specs = changed.flatMap((one) => specsAfter(namespace, one));
  const views = changed.flatMap(({ view }) => view ?? []);
  const running = specs.filter(({ replicas }) => replicas > 0);
  const starting = running.filter(
    ({ name }) => !views.some((view) => view.name === name && view.spec.replicas > 0),
  );
  const live = views.filter(
    (view) =>
      running.some(({ name }) => name === view.name) ||
      !starting.some(
        (spec) => writeSameVolume(spec, view.spec) || conflictingPorts(spec, undefined, [view]).length > 0,
      ),
  );
  return hostMovesOf({ specs, live, pruned: [], isOperator: false });
}
