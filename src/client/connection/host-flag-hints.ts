/**
 * Rewriting of suggested commands. Hints are worded for a user on a node, so the user's `--host` or
 * `--context` flag is added to them.
 */
import { commandScopeOf, type CommandScope } from "./command-scope.ts";

export interface HostFlag {
  /** The flag with its value. */
  readonly typed: string;
  /** The scope of the command that prints the suggestion. */
  readonly reach: CommandScope;
  /** The names of all commands. Any other word after `muster` is prose. */
  readonly commands: ReadonlySet<string>;
}

const clauseMax = 100;

export function withHostFlag(text: string, { typed, reach, commands }: HostFlag): string {
  // Skip `muster` after `sudo`, `ssh HOST` or `systemctl`: such a command is meant for a shell on the remote machine.
  const named =
    /(?<![\w/.-]|sudo |\bssh (?:-p \d+ )?\S+ |systemctl \w+ )muster (?=([a-z][a-z-]*(?: [a-z-]+)?))/g;
  return text.replace(named, (matched, following: string, at: number) => {
    // Do not add the flag to a command that is meant for an operator, who has their own login. Also skip a
    // command that must run on a fleet machine because the user's connection is broken.
    if (
      /\b(an(other)? operator|on a machine of the fleet,) [^;\n]*$/.test(
        text.slice(Math.max(0, at - clauseMax), at),
      )
    )
      return matched;
    const args = following.split(" ");
    const advised = commandScopeOf(args).reach;
    if (!commands.has(args[0] ?? "") || advised === "here" || advised === "nobody") return matched;
    // A hint from a fleet-wide command may be about any node. If the suggested command acts on one node,
    // insert a placeholder instead of the current host, so that the user does not delete data on the wrong
    // node.
    const isOfOne = advised === "named-machine" || args[0] === "doctor";
    const isOpen = isOfOne && (reach === "fleet" || !/^--host '?ssh:/.test(typed));
    return `muster ${isOpen ? "--host ssh://MACHINE" : typed} `;
  });
}

/**
 * Applies `change` only to lines with a hint prefix, such as `next:`. Meant for output that also contains
 * text from users or containers.
 */
export function mapHintLines(text: string, change: (line: string) => string): string {
  return text.replace(/^(?:muster|note|next|problem): .*$/gm, (line) => change(line));
}
