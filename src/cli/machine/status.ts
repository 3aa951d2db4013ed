import { CommandFailure } from "../../client/failures.ts";
import { formatRelays } from "../../format/relays.ts";
import { formatNodeWarningLines } from "../../format/resource-warnings.ts";
import { formatBytes } from "../../format/bytes.ts";
import { counted } from "../../format/counting.ts";
import type { StatusView } from "../../model/views.ts";
import type { CliContext } from "../terminal/console.ts";
import { connect, show, type Program } from "../root.ts";
import { formatFacts } from "../terminal/table.ts";
import { formatAge } from "../../format/duration.ts";

export function registerStatus(program: Program, context: CliContext): void {
  program.command("status").action(async (_options, command) => {
    const flags = command.optsWithGlobals();
    await show(
      context,
      flags,
      await connect(flags, context).status(),
      (status) =>
        formatFacts([
          ["node", `${status.name} (${status.id})`],
          ["fleet", status.fleet],
          ["version", `${status.version} (${status.commit})`],
          ["up for", `${formatAge(status.uptimeMs)} (pid ${status.pid})`],
          [
            "members",
            `${status.members.alive} alive, ${status.members.suspect} suspect, ${status.members.dead} dead${status.view === undefined ? "" : " (at the last census; muster nodes is current)"}`,
          ],
          ...(status.view === undefined ? [] : [["view", formatView(status.view)] as const]),
          ...(status.refusal === undefined ? [] : [["not admitted", status.refusal] as const]),
          ...(status.relays === undefined ? [] : [["network", formatRelays(status)] as const]),
          ["promises", `${status.promises}`],
          ["cohorts", `${status.groups}`],
          ["memory", formatBytes(status.rssBytes)],
        ]) + formatNodeWarningLines(status).join(""),
    );
  });
}

function formatView({ size, members, censusCoverage }: NonNullable<StatusView["view"]>): string {
  return `size ${size}, ${counted(members, "member")} in view; the last census reached ${Math.floor(100 * censusCoverage)} % of the fleet`;
}

/** Throws if the agent has used an invite, and the fleet rejects it. */
export function requireJoined(status: {
  readonly name: string;
  readonly admittedBy?: unknown;
  readonly refusal?: string;
}): void {
  if (status.admittedBy === undefined || status.refusal === undefined) return;
  throw new CommandFailure({
    code: "failed",
    message: `the agent of ${status.name} is running, but is not a member of the fleet: ${status.refusal}`,
    next: "the agent keeps trying; on its machine, muster status shows the result, and muster down stops it",
  });
}

/** Returns the lines that `up` prints after the agent is ready. */
export function startupLines(status: StatusView): string {
  return joinedLine(status) + formatNodeWarningLines(status).join("");
}

/**
 * Returns an output line that names the fleet that the node has just joined, because the invite token does
 * not show the user the fleet's name. Returns an empty string if the node has not just joined.
 */
function joinedLine({ fleet, admittedBy, relays, refusal }: StatusView): string {
  if (admittedBy === undefined) return "";
  const { name = "the member", address } = admittedBy;
  if (refusal !== undefined)
    return `warning: ${name} at ${address} accepted the invite, but this node is not yet a member of the fleet ${fleet}: ${refusal}\n`;
  const note = relays === undefined ? "" : "it is outbound-only: other machines reach it through relays\n";
  return `it joined the fleet ${fleet}, admitted by ${name} at ${address}\n${note}`;
}
