/** Applies an autoscaling step to the replicated state. */
import { causeText } from "../../../model/causes/cause.ts";
import { counted } from "../../../format/counting.ts";
import { isAutoscaled, withinRange } from "../../../model/deployment/autoscaling.ts";
import type { LeaderChange } from "../log/commands.ts";
import { note, type Draft } from "../log/draft.ts";
import { changeSpec } from "../log/spec-change.ts";

export function applySized(
  draft: Draft,
  { specVersion, from, to, loadPercent, isOverloaded }: Extract<LeaderChange, { readonly kind: "sized" }>,
): void {
  const { spec } = draft;
  if (draft.status !== "active" || !isAutoscaled(spec) || to !== withinRange(spec.scale, to)) return;
  if (specVersion !== draft.specVersion || from !== spec.replicas) return;
  if (to === from && isOverloaded === draft.isOverloaded) return;
  if (to !== from) {
    changeSpec(draft, { ...spec, replicas: to }, draft.templateHash, { keepsRunning: to < from });
    // An autoscaling step is not a spec change: it uses no spec version and causes no conflict when lineages
    // merge. Raise the cohort record's version, so that the directory nodes still receive the new replica
    // count.
    draft.specVersion = specVersion;
    draft.charterVersion += 1;
  }
  draft.isOverloaded = isOverloaded;
  const step = to === from ? `stays at ${counted(to, "replica")}` : `${from} to ${counted(to, "replica")}`;
  const bound = isOverloaded ? ", the most that scale.max allows" : "";
  note(draft, {
    kind: "scaled",
    cause: causeText("autoscaled", { load: loadPercent, target: spec.scale.cpuPercent, step: step + bound }),
  });
}
