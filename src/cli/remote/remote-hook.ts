/** A Commander hook that applies `--host` and contexts, so that individual commands need not handle them. */
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import { useGrantedNamespace } from "../granted-namespace.ts";
import { refuseWithoutLinux } from "../linux-commands.ts";
import type { Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { withHostFlag, mapHintLines } from "../../client/connection/host-flag-hints.ts";
import { commandScopeOf } from "../../client/connection/command-scope.ts";
import { remoteFor } from "./remote.ts";

/**
 * Commands whose output includes user-written text, such as a container's command. The user's `--host` or
 * `--context` flag is normally added to every `muster ...` command in the output. For the commands below,
 * only hint lines are rewritten, so that the user's text stays intact.
 */
const commandsThatPrintUserText: ReadonlySet<string> = new Set(["inspect", "plan", "manifest", "--manifest"]);

export function prepareRemote(program: Program, context: CliContext): void {
  program.hook("preAction", (_program, command) => {
    const commandPath = commandPathOf(command);
    refuseWithoutLinux(commandPath, program.opts(), context);
    const { remote, typed } = remoteFor(commandPath, program.opts(), context);
    if (remote !== undefined) context.remote = remote;
    if (typed === undefined) return;
    const commands = new Set(program.commands.map((one) => one.name()));
    const aim = { typed, reach: commandScopeOf(commandPath).reach, commands };
    const advice = (text: string): string => withHostFlag(text, aim);
    const isQuoting = commandPath.some((word) => commandsThatPrintUserText.has(word));
    context.aim = { advice, output: isQuoting ? (text) => mapHintLines(text, advice) : advice };
  });
  program.hook("preAction", (_program, command) =>
    useGrantedNamespace(program, commandPathOf(command), context),
  );
}

/**
 * Returns the names of the command and its parents, followed by `--node` and the boolean flags that are set, as in
 * `["inspect", "--manifest"]`. `@` follows `volume rm` if every argument contains that character.
 */
function commandPathOf(command: CommandUnknownOpts): readonly string[] {
  const names: string[] = [];
  for (let one = command; one.parent !== null; one = one.parent) names.unshift(one.name());
  if (names.join(" ") === "volume rm" && command.args.every((one) => one.includes("@"))) names.push("@");
  const flags = command.options.filter((option) => {
    const value: unknown = command.getOptionValue(option.attributeName());
    return value === true || (option.long === "--node" && value !== undefined);
  });
  return [...names, ...flags.flatMap(({ long }) => long ?? [])];
}

/**
 * Returns a copy of the CLI context that rewrites hints on standard error: the user's `--host` or `--context`
 * flag is added to each suggested command.
 */
export function withHostFlagInHints(given: CliContext): CliContext {
  const { console } = given;
  const context: CliContext = {
    ...given,
    console: {
      write: (data) => console.write(data),
      writeError: (data) =>
        console.writeError(
          typeof data === "string" && context.aim !== undefined
            ? mapHintLines(data, context.aim.advice)
            : data,
        ),
      input: () => console.input(),
      interrupted: console.interrupted,
      divertSignals: console.divertSignals,
      get isOutputTerminal() {
        return console.isOutputTerminal ?? console.terminal !== undefined;
      },
      get terminal() {
        return console.terminal;
      },
    },
  };
  return context;
}
