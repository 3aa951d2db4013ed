/** Labels of what is no service. */
import type { Report } from "../files/report.ts";
import { memberOf, type Tree } from "../files/tree.ts";

/** Of a volume, a network, a config or a secret. */
export function tellLabels(part: Tree | undefined, report: Report): void {
  const labels = memberOf(part, "labels");
  if (labels !== undefined && labels.kind !== "nothing")
    report.note(labels.at, "only services have labels here: these are passed over");
}
