/**
 * Inserts `--` before the user's own command, as in `exec web sh -c 'ls /'`. Users of other tools expect all
 * following arguments, including options, to go to their own command. Without `--`, Commander would parse
 * `-c` as a Muster option.
 */
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import type { Option } from "commander";
import type { Program } from "../root.ts";

export function insertCommandSeparator(argv: readonly string[], program: Program): readonly string[] {
  let command: CommandUnknownOpts = program;
  let operands = 0;
  // `run --from` has no image argument.
  let isFrom = false;
  for (let index = 0; index < argv.length; index++) {
    const word = argv[index] ?? "";
    if (word === "--") return argv;
    if (word.startsWith("-") && word !== "-") {
      isFrom ||= command.name() === "run" && /^--from(=|$)/.test(word);
      const options = [...command.options, ...program.options];
      // kubectl's own flags may precede its verb.
      if (command.name() === "kubectl" && !isKnown(word, options)) return argv.toSpliced(index, 0, "--");
      if (takesNext(word, options)) index += 1;
      continue;
    }
    // A subcommand, as in `lab exec`, comes before any operand.
    const own = command.commands.find((one) => one.name() === word);
    if (own !== undefined) {
      command = own;
      continue;
    }
    const [last, ...before] = command.registeredArguments.toReversed();
    if (last?.name() !== "command") return argv;
    if (!isFrom && operands++ < before.length) continue;
    // A later `--` belongs to the user's command, as in `npm run migrate -- --dry-run`. Directly after the
    // program's name, as in `exec web sh -- -c ls`, it only ends Muster's options. `lock` follows flock there.
    const endsOptions = argv[index + 1] === "--" && !["lock", "kubectl"].includes(command.name());
    return endsOptions ? argv : argv.toSpliced(index, 0, "--");
  }
  return argv;
}

function isKnown(word: string, options: readonly Option[]): boolean {
  const name = word.startsWith("--") ? word.split("=")[0] : word.slice(0, 2);
  return ["-h", "--help", ...options.flatMap(({ short, long }) => [short, long])].includes(name);
}

/**
 * Returns whether the option `word` consumes the next argument as its value. Combined short options such as
 * `-it` do so only if the last letter is the first one that takes a value.
 */
function takesNext(word: string, options: readonly Option[]): boolean {
  if (word.startsWith("--")) return options.some((one) => one.long === word && one.required);
  const letters = [...word.slice(1)];
  const first = letters.findIndex((letter) =>
    options.some(({ short, required }) => short === `-${letter}` && required),
  );
  return first !== -1 && first === letters.length - 1;
}
