/** The note that a reading command prints if an answer of the agent may be stale. */
import type { Program } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";

export const staleNote =
  "note: this answer may be stale, because the node cannot reach a leader or most of the fleet\n";

/**
 * The commands that report what they have read. Commands that wait would see every election, and others share
 * standard error with a container or a full-screen display.
 */
const readingVerbs: ReadonlySet<string> = new Set(["ls", "get", "history", "inspect", "show", "quota"]);
const readingCommands: ReadonlySet<string> = new Set([
  ...["ps", "events", "runs", "nodes", "promises", "plan"],
  ...["whoami", "net", "resolve", "stats", "ingress", "gitops"],
]);

export function prepareStaleNote(program: Program, context: CliContext): void {
  let isPrinted = false;
  program.hook("preAction", (_program, command) => {
    const name = command.name();
    if (!readingVerbs.has(name) && !(command.parent === program && readingCommands.has(name))) return;
    context.onStale = () => {
      if (!isPrinted) context.console.writeError(staleNote).catch(() => {});
      isPrinted = true;
    };
  });
}
