/** Runs one command line and returns the exit code of the process. */
import { logsToJournal, withPriority } from "../linux/journal.ts";
import { CommanderError } from "commander";
import { withoutTokens } from "../model/permissions/token.ts";
import type { CliContext } from "./terminal/console.ts";
import { withOwnSocket } from "../client/connection/user-socket.ts";
import { withEscapes } from "../manifest/yaml/decoding.ts";
import { startAgentHint, type ReportedProblem } from "../client/failures.ts";
import { errorCode } from "../model/error-message.ts";
import { exitCodeOf, exitCodes, formatProblem, reportsOf, usageFailure } from "./terminal/failure.ts";
import {
  unsupportedCommands,
  excessArgumentHints,
  otherCommands,
  otherOptions,
  missingArgumentHints,
} from "./usage/migration-hints.ts";
import { withNamespaceHint } from "./usage/namespace-hint.ts";
import { insertCommandSeparator } from "./usage/command-separator.ts";
import { isLinux, withoutLocalAgent } from "./linux-commands.ts";
import { commands, createProgram } from "./program.ts";
import { withVersionMismatchHint } from "./machine/version-mismatch.ts";
import { prepareRemote, withHostFlagInHints } from "./remote/remote-hook.ts";
import { callersSocket, connect, type Program } from "./root.ts";
import { prepareConfirmation } from "./lost-are-off.ts";
import { prepareStaleNote } from "./stale-note.ts";

export async function runCli(argv: readonly string[], baseContext: CliContext): Promise<number> {
  const context = withHostFlagInHints(baseContext);
  try {
    return await runCommand(argv, context);
  } catch (error) {
    // The reader of the output has closed the pipe, so exit without printing an error.
    if (errorCode(error) === "EPIPE") return exitCodes.brokenPipe;
    throw error;
  } finally {
    await context.remote?.close();
  }
}

async function runCommand(argv: readonly string[], context: CliContext): Promise<number> {
  let out = "";
  let errorOutput = "";
  let program: Program | undefined;
  try {
    program = await createProgram(
      context,
      { out: (text) => (out += text), error: (text) => (errorOutput += text) },
      argv,
    );
    prepareRemote(program, context);
    prepareStaleNote(program, context);
    prepareConfirmation(program, context);
    program.hook("preAction", (root, command) => {
      context.hasTimeoutFlag = command.getOptionValueSource("timeout") === "cli";
      context.hasJsonFlag = root.opts().json === true;
    });
    await program
      .parseAsync(insertCommandSeparator(withSubcommandHelp(argv, program), program), { from: "user" })
      .catch(async (error: unknown) => {
        // Commander throws with exit code 0 after it handles --help or --version.
        if (!(error instanceof CommanderError) || error.exitCode !== 0) throw error;
        await context.console.write(out);
      });
    return context.exitCode;
  } catch (error) {
    if (errorCode(error) === "EPIPE") throw error;
    const cause = error instanceof CommanderError ? usageOf(error, errorOutput, program?.args ?? []) : error;
    const reports = reportsOf(cause);
    const end = argv.indexOf("--");
    const json = (end < 0 ? argv : argv.slice(0, end)).includes("--json");
    for (const { problem: found } of reports) {
      const problem = withHostFlagInHint(await withSpecificHint(found, program, context), context);
      const text = withoutTokens(
        json ? `${withEscapes(JSON.stringify({ problem }))}\n` : formatProblem(problem),
      );
      await context.console.writeError(logsToJournal(context.env) ? withPriority("error", text) : text);
    }
    return exitCodeOf(reports);
  }
}

/** Turns `help volume rm` into `volume rm --help`, because Commander's `help` reads only one word. */
function withSubcommandHelp(argv: readonly string[], program: Program): readonly string[] {
  const [first, group = "", name = ""] = argv;
  const parent = first === "help" ? program.commands.find((one) => one.name() === group) : undefined;
  return parent?.commands.some((one) => one.name() === name) === true ? [group, name, "--help"] : argv;
}

/**
 * Adds a more specific hint to a problem. For example, if the agent does not understand a request, the hint
 * says that the agent runs a different build than the CLI.
 */
async function withSpecificHint(
  problem: ReportedProblem,
  program: Program | undefined,
  context: CliContext,
): Promise<ReportedProblem> {
  if (problem.isOutcomeUnknown === true) return problem;
  // Do not log in to a remote machine only to improve a hint.
  if (program === undefined || context.remote?.isOpen() === false) return problem;
  delete context.onStale;
  const client = connect(program.opts(), context);
  if (problem.code === "invalid-request" || problem.isUnknownRoute === true)
    return withVersionMismatchHint(problem, client);
  const line = { args: program.args, namespace: program.opts().namespace };
  if (context.remote !== undefined) return withNamespaceHint(problem, client, line);
  if (problem.next === startAgentHint && !isLinux(context)) return withoutLocalAgent(problem);
  return withNamespaceHint(
    withOwnSocket(problem, callersSocket(program.opts(), context), context.env),
    client,
    line,
  );
}

function withHostFlagInHint(problem: ReportedProblem, { aim }: CliContext): ReportedProblem {
  return aim === undefined || problem.next === undefined
    ? problem
    : { ...problem, next: aim.advice(problem.next) };
}

/**
 * Converts a Commander error to a usage failure. `args` starts with the command name. If the command is
 * missing, Commander prints its help instead of an error.
 */
function usageOf(error: CommanderError, errorOutput: string, args: readonly string[]): Error {
  const [first = "", topic] = args;
  if (error.code === "commander.help" && first === "help" && topic !== undefined)
    return usageFailure(`unknown command '${topic}'`, "muster --help lists the commands");
  if (error.code === "commander.help") return usageFailure(`no command given\n\n${errorOutput.trimEnd()}`);
  const [written = error.message] = errorOutput.trim().split("\n\n");
  const message = written
    .replace(/^error: /, "")
    // Hide the value of an invalid `--env` argument, because it may be a password.
    .replace(/( '-e, --env [^']*' argument '[^=]*=).*(' is invalid)/s, "$1...$2")
    .replace(
      /^command-argument value ('.*') is invalid for argument '([^']*)'\. It (.*)\.$/s,
      "invalid <$2>: $1 $3",
    )
    .replaceAll("\n", " ");
  const ours = migrationHintFor(error, first, topic);
  return ours === undefined
    ? usageFailure(message, helpFor(error, first))
    : // Drop Commander's spelling suggestion, because the hint names what the user really meant.
      usageFailure(message.replace(/ \(Did you mean .*\)$/, ""), ours);
}

function helpFor({ code }: CommanderError, command: string): string {
  if (code !== "commander.unknownCommand") return "add --help to see the usage";
  return `muster ${isCommand(command) ? `${command} ` : ""}--help lists the commands`;
}

function isCommand(word: string): boolean {
  return commands.some(({ name }) => name === word);
}

/** Returns a hint if the user typed a command or option of another tool, such as Docker or kubectl. */
function migrationHintFor(
  { code, message }: CommanderError,
  command: string,
  topic: string | undefined,
): string | undefined {
  if (code === "commander.unknownCommand") {
    // Take the subcommand from the error message, because options may come between it and the command.
    const [, unknown = topic] = /unknown command '([^']*)'/.exec(message) ?? [];
    // `show` is the only subcommand of `cohort`, so a word that is not a misspelling of `show` is probably a
    // deployment name.
    if (command === "cohort" && !message.includes("Did you mean") && !/^(ls|list)$/.test(unknown ?? ""))
      return `did you mean muster cohort show ${unknown}?`;
    const fullCommand = `${command} ${isCommand(command) ? unknown : topic}`;
    const theirs = isCommand(command) || otherCommands.has(fullCommand) ? fullCommand : command;
    const ours = otherCommands.get(theirs);
    return ours === undefined ? unsupportedCommands.get(theirs) : `use ${ours}`;
  }
  if (code === "commander.unknownOption" && command === "node" && topic === "add")
    return "put flags of muster up after --, as in: muster node add HOST -- --zone a; --help lists the other options";
  if (code === "commander.missingArgument") return missingArgumentHints.get(command);
  if (code === "commander.excessArguments") return excessArgumentHints.get(command);
  const [, option, value] = /'(--?[\w-]+)[^']*'(?: argument '([^']*)')?/.exec(message) ?? [];
  const typed = `${option}${value === undefined ? "" : ` ${value}`}`;
  return otherOptions.get(`${command} ${topic} ${typed}`) ?? otherOptions.get(`${command} ${typed}`);
}
