import { kindOf } from "../../../applying/kinds.ts";
import { plan } from "../../../applying/plan.ts";
import { plannedMachineLoss } from "../../../applying/deployments/machine-loss.ts";
import { formatMachineLoss, machineLossField } from "../../../format/machine-loss.ts";
import type { Difference } from "../../../manifest/differences.ts";
import { connect, explicitNamespace, show, type Program } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { exitCodes, SeveralFailures } from "../../terminal/failure.ts";
import {
  applicationOption,
  asBuiltOption,
  envFileOption,
  fileOption,
  namesArgument,
  onlyOption,
  profileOption,
  pruneOption,
  switchDataOption,
  pullOption,
  readChosen,
} from "./file-flags.ts";
import { formatNote, printOrphanNotes } from "./notes.ts";
import { messageOutput } from "./file-messages.ts";
import type { Change } from "../../../applying/changes.ts";
import { formatSubject } from "../../../format/volume-names.ts";

export function registerPlan(program: Program, context: CliContext): void {
  program
    .command("plan")
    .argument(...namesArgument)
    .option(...fileOption)
    .option(...onlyOption)
    .option(...envFileOption)
    .option(...profileOption)
    .option(...asBuiltOption)
    .option(...pruneOption)
    .option(...switchDataOption)
    .option(...applicationOption)
    .addOption(pullOption())
    .option(
      "--values",
      "show the values of variables and headers, and file contents; these may include passwords",
    )
    .addHelpText(
      "after",
      `\nExit codes: 0 no changes, ${exitCodes.changes} apply would change something, ${exitCodes.refused} apply would fail because of a quota, a port conflict or a smaller storage size.`,
    )
    .action(async (names, options, command) => {
      const flags = command.optsWithGlobals();
      const declared = await readChosen(
        { ...flags, command: "plan", names },
        explicitNamespace(command, flags, context),
        context,
      );
      const { onMessages, withMessages } = messageOutput(context, flags);
      const client = connect(flags, context);
      const planned = await plan(client, declared, { ...options, onMessages });
      const { changes, left, refusals } = planned;
      const loss = await plannedMachineLoss(client, declared, planned);
      await printOrphanNotes(context, flags, left);
      await show(
        context,
        flags,
        withMessages(changes).map((one) => ({ ...jsonOf(one), ...machineLossField(loss, one) })),
        () => formatChanges(changes, formatMachineLoss(loss)),
      );
      if (refusals.length > 0) throw new SeveralFailures(refusals);
      if (changes.some(({ action }) => action !== "none")) context.exitCode = exitCodes.changes;
    });
}

/** Converts a change for JSON output. Each note becomes the same string as in the text output. */
function jsonOf({ kind, notes, ...change }: Change): object {
  return {
    ...(kind === "deployment" ? {} : { kind }),
    ...change,
    ...(notes.length === 0 ? {} : { notes: notes.map((note) => formatNote(change, note)) }),
  };
}

function formatChanges(changes: readonly Change[], machineLoss: string): string {
  const count = (action: Change["action"]): number => changes.filter((one) => one.action === action).length;
  const lines = changes.flatMap((change) => [
    `${change.kind === "document" || change.step === undefined ? "" : `${change.step}. `}${formatSubject(change)}: ${kindOf(change).formatChange(change)}\n`,
    ...change.fields.map(lineOf),
    ...(change.kind === "deployment" ? (change.takenPorts ?? []).map(portLine) : []),
    ...change.notes.map((note) => `  ${formatNote(change, note)}\n`),
  ]);
  return `${lines.join("")}${machineLoss}plan: ${count("create")} to create, ${count("change")} to change, ${count("none")} unchanged${count("delete") === 0 ? "" : `, ${count("delete")} to delete`}; nothing was done\n`;
}

function portLine({ port, holder }: { readonly port: string; readonly holder: string }): string {
  return `  port ${port} is used by ${holder} on every machine\n`;
}

function lineOf({ path, before, after }: Difference): string {
  if (before === after) return `  ${path}: changes\n`;
  if (before?.includes("\n") === true || after?.includes("\n") === true)
    return `  ${path}: ${formatLineCount(before)} -> ${formatLineCount(after)}${formatFirstDifference(before, after)}\n`;
  return `  ${path}: ${formatValue(before)} -> ${formatValue(after)}\n`;
}

const shownMax = 200;

function formatValue(value: string | undefined): string {
  if (value === undefined) return "(none)";
  const shown = value.length > shownMax ? `${value.slice(0, shownMax)}...` : value;
  return value === "" || /[\p{Cc}]|^ | $/u.test(shown) ? JSON.stringify(shown) : shown;
}

function formatLineCount(text: string | undefined): string {
  if (text === undefined) return "(none)";
  const lines = text.replace(/\n$/, "").split("\n").length;
  return lines === 1 ? "1 line" : `${lines} lines`;
}

function formatFirstDifference(before: string | undefined, after: string | undefined): string {
  if (before === undefined || after === undefined) return "";
  const old = before.split("\n");
  const recent = after.split("\n");
  const at = recent.findIndex((line, index) => line !== old[index]);
  const line = at < 0 ? recent.length : at;
  return `, line ${line + 1}: ${formatValue(old[line])} -> ${formatValue(recent[line])}`;
}
