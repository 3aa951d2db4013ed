/** Keeps an automatic undo from starting an earlier image on data on which a newer one has run. */
import { formatWaysBack } from "../../format/ways-back.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { imagesOf } from "../../model/deployment/template.ts";
import { writeSameVolume } from "../deployments/handover.ts";
import { blocked, restoredSpec, type Decision } from "./undo-steps.ts";
import { recreatedSpec, type Decided } from "./undo-volumes.ts";

export function keepingNewerData(namespace: string, all: readonly Decided[]): readonly Decided[] {
  return all.map((one) => ({
    ...one,
    decision: keptVersion(one) ?? keptSuccessor(namespace, one, all) ?? one.decision,
  }));
}

function keptVersion({ view, decision }: Decided): Decision | undefined {
  const target = view?.rollout?.former.find(({ version }) => version === decision.version);
  if (view === undefined || target === undefined) return undefined;
  if (target.hasOtherData)
    return blocked("keeps its new version, which has switched it to other data; apply its earlier file");
  const isHarmful = target.hasNewerData && !isStopped(restoredSpec(view.spec, decision));
  return isHarmful
    ? blocked(`keeps its new version, which may have changed the data; ${formatWaysBack(view)}`)
    : undefined;
}

/** A renamed service hands its volumes to a new deployment, which has no earlier version. */
function keptSuccessor(namespace: string, one: Decided, all: readonly Decided[]): Decision | undefined {
  const earlier = recreatedSpec(namespace, one);
  if (earlier === undefined) return undefined;
  const successor = all.find(
    ({ before, view }) =>
      before === undefined &&
      view !== undefined &&
      writeSameVolume(earlier, view.spec) &&
      imagesOf(view.spec.template).some((image) => !imagesOf(earlier.template).includes(image)) &&
      view.replicas.some(({ containers }) =>
        containers.some(({ phase, lastEnd }) => phase === "running" || lastEnd !== undefined),
      ),
  );
  return (
    successor &&
    blocked(
      `is not created again, because ${successor.name} may have changed its data; go back with muster rollout undo, after muster volume restore if needed`,
    )
  );
}
