/** The schemas of the reasons why replicas cannot be scheduled. */
import * as v from "valibot";
import {
  obstacleKinds,
  type Obstacle,
  type UnschedulableReason,
} from "../../model/scheduling/unschedulable.ts";
import { refusalReasons } from "../../model/scheduling/offers.ts";
import { outagesFields } from "../schemas/outages.ts";
import type { Checked, FieldsOf } from "../schemas/template.ts";
import type { ViewRules } from "./view-rules.ts";

const optional = v.exactOptional;
const text = v.string();
const texts = v.array(text);
const flag = v.boolean();

function commonRefusalFields(is: ViewRules) {
  return {
    nodes: v.pipe(texts, v.description("The names of the nodes that refused.")),
    needs: optional(
      v.pipe(
        is.count,
        v.description(
          "The amount that one replica needs: thousandths of a core for `cpu`, bytes for `memory` and `disk`.",
        ),
      ),
    ),
    most: optional(
      v.pipe(
        is.count,
        v.description("The largest amount that any of these nodes had free, in the same unit as `needs`."),
      ),
    ),
    detail: text,
  };
}

export function schedulingReasonOf(is: ViewRules): Checked<UnschedulableReason> {
  return is.object({
    replicas: v.pipe(
      is.count,
      v.description(
        "Number of replicas that cannot be scheduled for this reason; 0 if all are running and only an update is waiting.",
      ),
    ),
    reason: is.word([...refusalReasons, ...obstacleKinds]),
    ...commonRefusalFields(is),
    outages: optional(
      v.pipe(
        v.array(is.object({ nodeName: text, ...outagesFields })),
        v.description("The recent outages of the cohort's nodes among `nodes`."),
      ),
    ),
    next: optional(text),
  } satisfies FieldsOf<UnschedulableReason>);
}

export function obstacleOf(is: ViewRules): Checked<Obstacle> {
  const dataFields = { nodeName: text, replicas: v.array(is.count) };
  return v.union([
    is.object({ kind: v.literal("data-away"), ...dataFields, isWriter: optional(v.literal(true)) }),
    is.object({ kind: v.literal("data-refused"), ...dataFields, detail: text, isLasting: flag }),
    is.object({ kind: v.literal("no-image"), nodeName: text, image: optional(text), detail: text }),
    is.object({
      kind: v.literal("no-place"),
      reasons: texts,
      isLasting: flag,
      refusals: optional(v.array(is.object({ reason: is.word(refusalReasons), ...commonRefusalFields(is) }))),
    }),
  ]);
}
