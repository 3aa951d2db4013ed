/** Translates `deploy.placement` and `mode: global` into placement rules. */
import { constraintOfDocker } from "../../../schemas/place-schema.ts";
import type { Draft, DraftValue } from "../draft.ts";
import { expectMap, expectText, expectTexts } from "../../files/expect.ts";
import type { Report } from "../../files/report.ts";
import { memberOf, type MapTree, type TextTree } from "../../files/tree.ts";

/**
 * Matches constraints that cannot distinguish nodes: every node is both manager and worker, and runs Linux.
 */
const isTrivial = (text: string): boolean => /^node\.(role|platform\.os) *[=!]=/.test(text.trim());
const isZone = (text: string): boolean => /^(node|engine)\.labels\.zone$/.test(text.trim());

export function setPlacement(deploy: MapTree | undefined, draft: Draft, report: Report): void {
  const place = new Map<string, DraftValue>();
  const mode = expectText(memberOf(deploy, "mode"), "a mode", report);
  if (mode?.value === "global") place.set("everywhere", { value: "true", from: mode });
  else if (mode !== undefined && mode.value !== "replicated")
    report.refuse(mode.at, "expected replicated or global");
  const placement = expectMap(
    memberOf(deploy, "placement"),
    ["constraints", "preferences", "max_replicas_per_node"],
    report,
  );
  const constraints = expectTexts(memberOf(placement, "constraints"), "constraints", report);
  const on = constraints.flatMap((text) => constraintOf(text, report));
  const [first] = constraints;
  if (first !== undefined && on.length > 0) place.set("on", { value: on, from: first });
  noteIgnoredPreferences(placement, report);
  const most = expectText(memberOf(placement, "max_replicas_per_node"), "a whole number", report);
  // In Docker, 0 means no limit.
  if (most !== undefined && most.value !== "0") place.set("perNode", { value: most.value, from: most });
  draft.setMap("place", place);
}

function constraintOf(text: TextTree, report: Report): readonly string[] {
  if (isTrivial(text.value)) {
    report.note(
      text.at,
      "this constraint is ignored: every node is both a manager and a worker, and runs Linux",
    );
    return [];
  }
  const constraint = constraintOfDocker(text.value);
  if (constraint.ok) return [constraint.value];
  report.refuse(text.at, `${JSON.stringify(text.value)} ${constraint.error}`);
  return [];
}

function noteIgnoredPreferences(placement: MapTree | undefined, report: Report): void {
  const list = memberOf(placement, "preferences");
  if (list !== undefined && list.kind !== "list" && list.kind !== "nothing")
    report.note(list.at, "preferences is ignored, because it is not a list");
  if (list?.kind !== "list") return;
  for (const item of list.items) {
    const spread = expectText(memberOf(expectMap(item, ["spread"], report), "spread"), "a label", report);
    if (spread !== undefined && !isZone(spread.value))
      report.note(
        spread.at,
        "this preference is ignored: replicas are spread over zones (muster up --zone) and nodes",
      );
  }
}
