/** Entry point of the binary. Dispatches the command line, and is the only place that exits the process. */
import { selfCommand } from "./cli/machine/self-command.ts";
import { ensureSystemPath } from "./cli/machine/system-path.ts";
import { isLinux } from "./cli/linux-commands.ts";
import { isLockCommand } from "./cli/locks/lock-command.ts";
import { runCli } from "./cli/run-cli.ts";
import { processConsole } from "./cli/terminal/process-console.ts";

const argv = process.argv.slice(2);
process.exit(await main());

async function main(): Promise<number> {
  if (isLinux({})) {
    if (argv[0]?.startsWith("internal-") === true) {
      const child = (await import("./child-processes.ts")).childProcesses.get(argv[0]);
      if (child !== undefined) return child(argv.slice(1));
    }
    if (isLockCommand(argv)) return (await import("./cli/locks/lock-main.ts")).lockMain(argv);
    ensureSystemPath([...selfCommand(), ...argv], process.env);
  }
  return runCli(argv, { console: processConsole(), env: process.env, exitCode: 0 });
}
