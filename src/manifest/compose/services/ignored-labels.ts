/** Handles labels on objects other than services. */
import type { Report } from "../files/report.ts";
import { memberOf, type Tree } from "../files/tree.ts";

/** Warns that the labels of a volume, network, config or secret are ignored. */
export function noteIgnoredLabels(part: Tree | undefined, report: Report): void {
  const labels = memberOf(part, "labels");
  if (labels !== undefined && labels.kind !== "nothing")
    report.note(labels.at, "these labels are ignored: only services can have labels");
}
