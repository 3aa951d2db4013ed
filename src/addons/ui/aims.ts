/** A command that the page offers has to reach the fleet that the page shows. The server learns how, and the page applies it. */
import { adviceCommands } from "../../model/advice-words.ts";

/** The start of a command, such as `muster net`, and what stands for its first word, such as `muster --context prod `. */
export type Aims = readonly (readonly [start: string, program: string])[];

const program = "muster ";

export const offered = [...new Set([...Object.values(adviceCommands), "run", "stats", "add", "entrance"])];

export function aimsOf(aimed: (advice: string) => string): Aims {
  return offered.flatMap((command) => {
    const start = `${program}${command}`;
    return aimed(start) === start ? [] : [[start, aimed(start).slice(0, -command.length)] as const];
  });
}

export function aimedBy(aims: Aims, text: string): string {
  return text.replaceAll(
    program,
    (plain, at: number) => aims.find(([start]) => text.startsWith(start, at))?.[1] ?? plain,
  );
}
