/** Renders an application's releases, or the plan of an undo while it awaits confirmation. */
import { formatAge } from "../../../../format/duration.ts";
import { formatCommit, formatOutcome } from "../../../../format/releases.ts";
import { formatName } from "../../../../format/volume-names.ts";
import {
  formatReleaseDetails,
  formatUndoAuthor,
  formatUndoTarget,
  noReleasesText,
} from "../../state/release-texts.ts";
import { bad, bold, dim, gap, paragraph, span, styled, table, type Line } from "../line.ts";
import type { Size } from "../screen.ts";
import type { ReleaseUndo, State } from "../state.ts";
import type { Sheet } from "./sheets.ts";

/** The rows that neither the list nor the details of the selected release can use. */
const otherRows = 4;

export function releasesSheet({ releases, prompt, fleet }: State, { columns, rows }: Size): Sheet {
  if (releases === undefined) return { head: [], lines: [] };
  const { key, list, selected, problem } = releases;
  const title = [bold(`${key.namespace} / ${key.name}`), dim("  releases")];
  const wrapped = (lines: readonly Line[]) => lines.flatMap((line) => paragraph([], line, columns));
  if (prompt?.kind === "undo-release") {
    const { plan, revertWarning } = prompt;
    const section = (heading: string, items: typeof plan.steps): readonly Line[] =>
      items.length === 0
        ? []
        : [
            [],
            [bold(heading)],
            ...items.flatMap(({ name, text }) =>
              paragraph([gap(2)], [bold(formatName(name)), span(` ${text}`)], columns),
            ),
          ];
    const warning = revertWarning === undefined ? [] : [[bad(`! ${fleet.aimed(revertWarning)}`)]];
    // The warnings come first, so that a long plan cannot push them off the screen.
    const notes = wrapped([...warning, [dim(formatUndoAuthor(fleet.self))]]);
    return {
      head: [title],
      lines: [...notes, ...section("Cannot be undone", plan.kept), ...section("Changes", plan.steps)],
    };
  }
  const head = [title, ...wrapped(problem === undefined ? [] : [[bad(`! ${problem}`)]])];
  const at = Math.max(0, list?.findIndex(({ number }) => number === selected) ?? 0);
  const chosen = list?.[at];
  if (list === undefined || chosen === undefined)
    return { head, lines: wrapped([[span(list === undefined ? "Loading…" : noReleasesText)]]) };
  const [titles = [], ...lines] = table([
    ["  RELEASE", "AGE", "AUTHOR", "COMMIT", "OUTCOME"].map((text) => [dim(text)]),
    ...list.map((one) =>
      [
        `${one === chosen ? "›" : " "} ${one.number}`,
        formatAge(fleet.viewModel.nowMs - one.atMs),
        one.author,
        formatCommit(one.commit),
        formatOutcome(one),
      ].map((text = "") => [span(text)]),
    ),
  ]);
  const details = wrapped(
    [formatOutcome(chosen), ...formatReleaseDetails(chosen)].map((text) => [span(text)]),
  );
  const count = Math.max(1, rows - otherRows - Math.max(3, details.length));
  const from = at - (at % count);
  return {
    head: [...head, titles],
    lines: [
      ...lines.map((line, index) => (index === at ? styled(line, "chosen") : line)).slice(from, from + count),
      [],
      ...details,
    ],
  };
}

export function releaseUndoQuestion({ plan }: ReleaseUndo, hasMore: boolean): Line {
  if (plan.steps.length === 0) return [span("The undo has nothing to change. Press Esc.")];
  return [bold(`Return ${formatUndoTarget(plan)}?`), dim(hasMore ? " (↓ shows more)" : ""), span(" y/n")];
}
