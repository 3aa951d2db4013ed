/** Variables of a whole tree filled in. Keys stay as they are, and a value cannot bring structure with it. */
import type { Report } from "./report.ts";
import type { Entry, Origin, TextTree, Tree } from "./tree.ts";
import { fillVariables } from "./variables.ts";

/** UTF-16 units that variables may put into one file altogether. */
const grownLengthMax = 4 * 1024 * 1024;

/** Coolify writes such a file as it stands: a dollar sign in it is the program's. */
function isBrought([top, , list, , key]: Origin["path"]): boolean {
  return top === "services" && list === "volumes" && key === "content";
}

export function filledTree(tree: Tree, report: Report): Tree {
  let grown = 0;
  const fillText = (text: TextTree): Tree => {
    if (grown > grownLengthMax) return text;
    const filled = fillVariables(text.value, text.at.source.lookup);
    if (!filled.ok) {
      report.refuseFilling(text.at, filled.error);
      return text;
    }
    for (const name of filled.value.unset) report.unset(text.at, name, "it counts as empty");
    grown += filled.value.text.length - text.value.length;
    if (grown > grownLengthMax)
      report.refuse(
        text.at,
        `variables make the file longer than ${grownLengthMax / 1024 / 1024} Mi characters`,
      );
    if (filled.value.text === text.value) return text;
    const { values, unset } = filled.value;
    const whole: TextTree = {
      ...text,
      value: filled.value.text,
      filled: { written: text.value, values, unset },
    };
    report.hideValues(whole);
    return whole;
  };
  const fill = (one: Tree): Tree => {
    if (one.kind === "text") return isBrought(one.at.path) ? one : fillText(one);
    if (one.kind === "list") return { ...one, items: one.items.map(fill) };
    if (one.kind !== "map") return one;
    const entries = [...one.entries].map(([key, entry]): [string, Entry] => [
      key,
      { ...entry, value: fill(entry.value) },
    ]);
    return { ...one, entries: new Map(entries) };
  };
  return fill(tree);
}
