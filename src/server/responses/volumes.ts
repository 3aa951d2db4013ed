/** Response schemas for volumes and volume moves. */
import { array, exactOptional, strictObject, string } from "valibot";
import type { VolumesView } from "../../model/views.ts";
import { moveViewOf, oldCopyViewOf } from "../../wire/rpc/volume-moves.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import { volumeViewOf, type ViewRules } from "../../wire/views/deployments.ts";

export function volumeResponsesOf(rules: ViewRules) {
  const volumes = array(volumeViewOf(rules));
  const move = moveViewOf(rules);
  const unreachable = array(string());
  const oldCopies = exactOptional(array(oldCopyViewOf(rules)));
  const allVolumes: Checked<VolumesView> = strictObject({
    nodes: array(strictObject({ node: string(), nodeName: string(), volumes, oldCopies })),
    unreachable,
  });
  return { volumes, move, moves: strictObject({ moves: array(move), unreachable }), allVolumes };
}
