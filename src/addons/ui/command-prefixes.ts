/**
 * Helpers that add `--host` or `--context` to the commands that the web dashboard suggests, so that the
 * commands target the displayed fleet. The server computes the prefixes, and the page applies them.
 */
import { adviceCommands } from "../../model/problems/advice-text.ts";

/**
 * Pairs of a command's start and the text that replaces `muster ` in that command. Example: `["muster net",
 * "muster --context prod "]`.
 */
export type CommandPrefixes = readonly (readonly [start: string, program: string])[];

const program = "muster ";

export const suggestedCommands = [
  ...new Set([...Object.values(adviceCommands), "run", "stats", "add", "entrance", "gitops"]),
];

export function commandPrefixesOf(withTarget: (advice: string) => string): CommandPrefixes {
  return suggestedCommands.flatMap((command) => {
    const start = `${program}${command}`;
    return withTarget(start) === start ? [] : [[start, withTarget(start).slice(0, -command.length)] as const];
  });
}

export function withCommandPrefixes(prefixes: CommandPrefixes, text: string): string {
  return text.replaceAll(
    program,
    (plain, at: number) => prefixes.find(([start]) => text.startsWith(start, at))?.[1] ?? plain,
  );
}
