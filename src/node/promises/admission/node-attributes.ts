/** This node's description for placement. */
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { PromiseTableSummary } from "../../../core/placement/promise-table.ts";
import type { PromiseTableDriverOptions, PromiseTableDriverPorts } from "../promise-table-ports.ts";

/** Returns the facts about this node against which placement rules are evaluated. */
export function nodeAttributesOf(
  { labelsAndTaints, runtimes }: PromiseTableDriverPorts,
  { name, zone, architecture }: PromiseTableDriverOptions,
): PromiseTableSummary["attributes"] {
  return {
    name,
    labelsAndTaints: labelsAndTaints(),
    ...omitUndefined({ zone, runtimes: runtimes.current }),
    architecture,
  };
}
