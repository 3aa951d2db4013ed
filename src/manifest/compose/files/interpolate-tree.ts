/**
 * Interpolates variables in a tree. Only string values are affected, so a variable cannot add keys or
 * structure.
 */
import type { Report } from "./report.ts";
import type { Entry, Origin, TextTree, Tree } from "./tree.ts";
import { interpolate } from "./variables.ts";

/** Maximum growth of one file through interpolation, in UTF-16 units. */
const grownLengthMax = 4 * 1024 * 1024;

/**
 * Returns whether the path points at the inline `content` of a volume. This field is an extension by Coolify,
 * which does not interpolate it, so Muster does not either.
 */
function isInlineContent([top, , list, , key]: Origin["path"]): boolean {
  return top === "services" && list === "volumes" && key === "content";
}

export function interpolateTree(tree: Tree, report: Report): Tree {
  let grown = 0;
  const fillText = (text: TextTree): Tree => {
    if (grown > grownLengthMax) return text;
    const filled = interpolate(text.value, text.at.source.lookup);
    if (!filled.ok) {
      report.refuseFilling(text.at, filled.error);
      return text;
    }
    for (const name of filled.value.unset) report.unset(text.at, name, "using an empty value");
    grown += filled.value.text.length - text.value.length;
    if (grown > grownLengthMax)
      report.refuse(
        text.at,
        `variables make the file longer than ${grownLengthMax / 1024 / 1024} Mi characters`,
      );
    if (filled.value.text === text.value) return text;
    const { values, unset } = filled.value;
    const interpolated: TextTree = {
      ...text,
      value: filled.value.text,
      filled: { written: text.value, values, unset },
    };
    report.hideValues(interpolated);
    return interpolated;
  };
  const fill = (one: Tree): Tree => {
    if (one.kind === "text") return isInlineContent(one.at.path) ? one : fillText(one);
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
