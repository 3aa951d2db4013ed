/**
 * Where the words of a program begin, as in `exec web sh -c 'ls /'`, all that follows is the program's, options included:
 * what users of other tools expect. Commander would take `-c` for ours without the `--` that is put there.
 */
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import type { Option } from "commander";
import type { Program } from "../root.ts";

export function separated(argv: readonly string[], program: Program): readonly string[] {
  let command: CommandUnknownOpts = program;
  let operands = 0;
  // `run --from` names no image.
  let isFrom = false;
  for (let index = 0; index < argv.length; index++) {
    const word = argv[index] ?? "";
    if (word === "--") return argv;
    if (word.startsWith("-") && word !== "-") {
      isFrom ||= command.name() === "run" && /^--from(=|$)/.test(word);
      if (takesNext(word, [...command.options, ...program.options])) index += 1;
      continue;
    }
    // A command of a command, as in `lab exec`, comes before any operand.
    const own = command.commands.find((one) => one.name() === word);
    if (own !== undefined) {
      command = own;
      continue;
    }
    const [last, ...before] = command.registeredArguments.toReversed();
    if (last?.name() !== "command") return argv;
    // As under flock, a later `--` is the program's own: `muster lock files rm -- -old`.
    if (argv.includes("--") && command.name() !== "lock") return argv;
    if (isFrom || operands++ === before.length) return [...argv.slice(0, index), "--", ...argv.slice(index)];
  }
  return argv;
}

/** Whether the word behind `word` is its value: of `-it` and the like, the last letter tells. */
function takesNext(word: string, options: readonly Option[]): boolean {
  if (word.startsWith("--")) return options.some((one) => one.long === word && one.required);
  const letters = [...word.slice(1)];
  const first = letters.findIndex((letter) =>
    options.some(({ short, required }) => short === `-${letter}` && required),
  );
  return first !== -1 && first === letters.length - 1;
}
