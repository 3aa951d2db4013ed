/** Entry point of the binary. Dispatches the command line, and is the only place that exits the process. */
import { selfCommand } from "./cli/machine/self-command.ts";
import { ensureSystemPath } from "./cli/machine/system-path.ts";
import { isLockCommand, lockMain } from "./cli/locks/lock-main.ts";
import { runCli } from "./cli/run-cli.ts";
import { processConsole } from "./cli/terminal/process-console.ts";
import { childProcesses } from "./child-processes.ts";

const argv = process.argv.slice(2);
process.exit(await main());

async function main(): Promise<number> {
  const child = childProcesses.get(argv[0]);
  if (child !== undefined) return child(argv.slice(1));
  if (isLockCommand(argv)) return lockMain(argv);
  ensureSystemPath([...selfCommand(), ...argv], process.env);
  return runCli(argv, { console: processConsole(), env: process.env, exitCode: 0 });
}
