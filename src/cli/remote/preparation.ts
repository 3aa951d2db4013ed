/** Joins `--host` and contexts to the command line: no command has to know of them. */
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import { useGrantedNamespace } from "../granted-namespace.ts";
import type { Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { aimed, inAdviceLines } from "../../client/aimed-advice.ts";
import { reachOf } from "../../client/reach.ts";
import { remoteFor } from "./remote.ts";

/** These print what users wrote, such as the command of a container. */
const quoting: ReadonlySet<string> = new Set(["inspect", "plan", "manifest", "--manifest"]);

export function prepareRemote(program: Program, context: CliContext): void {
  program.hook("preAction", (_program, command) => {
    const words = wordsOf(command);
    const { remote, typed } = remoteFor(words, program.opts(), context);
    if (remote !== undefined) context.remote = remote;
    if (typed === undefined) return;
    const commands = new Set(program.commands.map((one) => one.name()));
    const aim = { typed, reach: reachOf(words).reach, commands };
    const advice = (text: string): string => aimed(text, aim);
    const isQuoting = words.some((word) => quoting.has(word));
    context.aim = { advice, output: isQuoting ? (text) => inAdviceLines(text, advice) : advice };
  });
  program.hook("preAction", (_program, command) => useGrantedNamespace(program, wordsOf(command), context));
}

/** The names of the command from the first one on, then its own flags that are switched on. */
function wordsOf(command: CommandUnknownOpts): readonly string[] {
  const names: string[] = [];
  for (let one = command; one.parent !== null; one = one.parent) names.unshift(one.name());
  const flags = command.options.filter((option) => command.getOptionValue(option.attributeName()) === true);
  return [...names, ...flags.flatMap(({ long }) => long ?? [])];
}

/** A context of the command's own, whose notes on standard error get the aim once there is one. */
export function withAimedNotes(given: CliContext): CliContext {
  const { console } = given;
  const context: CliContext = {
    ...given,
    console: {
      write: (data) => console.write(data),
      complain: (data) =>
        console.complain(
          typeof data === "string" && context.aim !== undefined
            ? inAdviceLines(data, context.aim.advice)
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
