/**
 * Entry point of `muster lock`. Like flock(1), `muster lock` passes its PATH, open files and ignored signals
 * on to the user's command.
 */
import { ignoreSignals, readInheritance } from "../../linux/inheritance.ts";
import { runCli } from "../run-cli.ts";
import { processConsole } from "../terminal/process-console.ts";

export function lockMain(argv: readonly string[]): Promise<number> {
  const inherited = readInheritance();
  const console = processConsole();
  // `processConsole` has installed handlers for SIGINT and SIGTERM. Restore the ignored state of the signals
  // that the parent process ignored.
  ignoreSignals(inherited.ignored);
  return runCli(argv, { console, env: process.env, exitCode: 0, inherited });
}
