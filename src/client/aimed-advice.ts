/** Advice names commands as they are typed on a machine. For somebody who typed `--host` or `--context` they get that flag. */
import { reachOf, type Reach } from "./reach.ts";

export interface Aim {
  /** The flag with its value. */
  readonly typed: string;
  /** Of the command that gives the advice. */
  readonly reach: Reach;
  /** The names of all commands: other words that follow `muster` are prose. */
  readonly commands: ReadonlySet<string>;
}

const clauseMax = 100;

export function aimed(text: string, { typed, reach, commands }: Aim): string {
  // Behind sudo and systemctl the word belongs to a command for the far machine's own shell.
  const named = /(?<![\w/.-]|sudo |systemctl \w+ )muster (?=([a-z][a-z-]*(?: [a-z-]+)?))/g;
  return text.replace(named, (whole, following: string, at: number) => {
    // An operator has a login of their own, and what mends the way to a fleet cannot take that way.
    if (
      /\b(an(other)? operator|on a machine of the fleet,) [^;\n]*$/.test(
        text.slice(Math.max(0, at - clauseMax), at),
      )
    )
      return whole;
    const words = following.split(" ");
    const advised = reachOf(words).reach;
    if (!commands.has(words[0] ?? "") || advised === "here" || advised === "nobody") return whole;
    // Advice from the fleet may be for any of its machines, and the typed one must not lose something by chance.
    const isOfOne = advised === "named-machine" || words[0] === "doctor";
    const isOpen = isOfOne && (reach === "fleet" || !/^--host '?ssh:/.test(typed));
    return `muster ${isOpen ? "--host ssh://MACHINE" : typed} `;
  });
}

/** For output that has what users and containers wrote, too: only the lines that begin as advice does. */
export function inAdviceLines(text: string, change: (line: string) => string): string {
  return text.replace(/^(?:muster|note|next|trouble): .*$/gm, (line) => change(line));
}
