/** Describes the differences between two specs, apart from the template and the replica count. */
import { programsChange } from "./programs.ts";
import { jobWords } from "./jobs/job.ts";
import { areSamePrerequisites, prerequisiteWords } from "./order.ts";
import { placeText, placeWords } from "./place.ts";
import { reachChanges, type Reach } from "./network/reach.ts";
import type { DeploymentSpec } from "./spec.ts";
import { areSameUpdates, updateWords } from "./update.ts";
import { scaleWords } from "./scale.ts";

type Beside = Exclude<keyof DeploymentSpec, "namespace" | "name" | "replicas" | "template" | keyof Reach>;

/**
 * Returns a phrase such as `application shop` for each change. The type requires every field, because a
 * change without a phrase would go undetected. The text is stored in histories, so it must not change.
 */
export function changesBeside(before: DeploymentSpec, spec: DeploymentSpec): readonly string[] {
  const { application, after = {}, update = {}, place, guarantee } = spec;
  const changes: Readonly<Record<Beside, string | false>> = {
    scale: scaleWords(spec.scale) !== scaleWords(before.scale) && `scale ${scaleWords(spec.scale)}`,
    application: application !== before.application && `application ${application ?? "none"}`,
    after: !areSamePrerequisites(after, before.after) && `after ${prerequisiteWords(after) || "none"}`,
    programs: programsChange(before.programs, spec.programs),
    update: !areSameUpdates(update, before.update) && `update ${updateWords(update)}`,
    place: placeText(place) !== placeText(before.place) && placeWords(place),
    guarantee: guarantee !== before.guarantee && `guarantee ${guarantee ?? "available"}`,
    job: jobWords(spec.job) !== jobWords(before.job) && jobWords(spec.job),
  };
  return [...reachChanges(before, spec), ...Object.values(changes).filter((words) => words !== false)];
}
