/** Schema of `update`, the rolling update policy. */
import * as v from "valibot";
import { formatSpan } from "../../format/duration.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { replicasMax, type DeploymentSpec, type ReplicaTemplate } from "../../model/spec.ts";
import { canUpdateBeside } from "../../model/template.ts";
import { failureActions, readyWithinMsDefault, updateOrders, type UpdatePolicy } from "../../model/update.ts";
import { closedObject } from "../check.ts";
import { spanMsMax } from "../fields.ts";
import { parseSpan } from "../quantity.ts";
import type { Form } from "../tables/field.ts";
import { choice, field, parsedText, type Written } from "./text-schemas.ts";

const span = v.pipe(
  parsedText("a span of time such as 30s", parseSpan),
  v.maxValue(spanMsMax, "longer than a day"),
);

function parseParallel(text: string): Outcome<number, string> {
  const parallel = Number(text);
  return /^\d{1,5}$/.test(text) && parallel >= 1 && parallel <= replicasMax
    ? ok(parallel)
    : refused(`is not a whole number from 1 to ${replicasMax}`);
}

const updateFields = closedObject({
  parallel: v.optional(
    field(parsedText("a whole number", parseParallel), {
      type: "whole number",
      meaning: "The number of replicas replaced at a time, once the first new one has proved itself.",
      example: "3",
      absent: "a quarter of them, rounded down; one where they keep data",
    }),
  ),
  watch: v.optional(
    field(span, {
      type: "span of time",
      meaning:
        "Each new replica has to run and be ready for this long; then it counts, and the old one stops.",
      example: "30s",
      absent: "the first one until its probes are well, or for 10 s without any; the others not",
    }),
  ),
  readyWithin: v.optional(
    field(span, {
      type: "span of time",
      meaning:
        "A new replica fails when it runs for longer without being ready. The time of its startup probe is added.",
      example: "2m",
      absent: formatSpan(readyWithinMsDefault),
    }),
  ),
  order: v.optional(
    field(choice(updateOrders), {
      type: "start-first or stop-first",
      meaning:
        "`start-first`: the new replica serves before the old one stops, even if it has to wait for room; both use a shared volume at once. `stop-first`: the old one stops first.",
      example: "stop-first",
      absent:
        "start-first where there is room, and no data, folder or device of the machine that both would use",
    }),
  ),
  onFailure: v.optional(
    field(choice(failureActions), {
      type: "rollback or pause",
      meaning:
        "A version fails when its replicas keep ending or are not ready in time. `rollback` returns to the last version that ran; `pause` changes nothing until a person decides.",
      example: "pause",
    }),
    "rollback",
  ),
});

export const updateForm: Form<UpdatePolicy | undefined> = {
  schema: v.optional(
    v.pipe(
      updateFields,
      v.transform(
        ({ watch, readyWithin, ...rest }) =>
          canonicalUpdate({ ...rest, watchMs: watch, readyWithinMs: readyWithin }).update,
      ),
    ),
  ),
  write: writtenUpdate,
};

/** Returns the policy with default values omitted. */
export function canonicalUpdate(update: {
  readonly [Key in keyof UpdatePolicy]?: (Key extends "onFailure" ? string : UpdatePolicy[Key]) | undefined;
}): Pick<DeploymentSpec, "update"> {
  const { parallel, watchMs, readyWithinMs, order, onFailure } = update;
  const policy: UpdatePolicy = {
    ...(parallel === undefined ? {} : { parallel }),
    ...(watchMs === undefined ? {} : { watchMs }),
    ...(readyWithinMs === undefined ? {} : { readyWithinMs }),
    ...(order === undefined ? {} : { order }),
    ...(onFailure === "pause" ? { onFailure } : {}),
  };
  return Object.keys(policy).length === 0 ? {} : { update: policy };
}

function writtenUpdate({ parallel, watchMs, readyWithinMs, order, onFailure }: UpdatePolicy): Written {
  return {
    parallel: parallel === undefined ? undefined : `${parallel}`,
    watch: watchMs === undefined ? undefined : formatSpan(watchMs),
    readyWithin: readyWithinMs === undefined ? undefined : formatSpan(readyWithinMs),
    order,
    onFailure,
  };
}

/** Returns an error if the deployment cannot use the requested `order`. */
export function orderConflict(
  { update, guarantee }: { readonly update?: { readonly order?: string }; readonly guarantee?: string },
  template: ReplicaTemplate,
): string | undefined {
  if (update?.order === "start-first" && guarantee === "exclusive")
    return "cannot be start-first: of an exclusive deployment the old replica ends before the next one begins";
  return update?.order === "start-first" && !canUpdateBeside(template, update.order)
    ? "cannot be start-first: two replicas may not run at a time that have a volume of their own, write to a folder of the machine, have a device or a port of the machine for themselves, or run once"
    : undefined;
}
