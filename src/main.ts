/** The process: hands its command line on, and is the only place that ends it. */
import { selfCommand } from "./cli/machine/self-command.ts";
import { reachSystemPrograms } from "./cli/machine/system-path.ts";
import { launchWord } from "./cli/addons/launch.ts";
import { programMain } from "./cli/addons/program-child.ts";
import { lockGuardMain } from "./cli/locks/lock-guard.ts";
import { isLockCommand, lockMain } from "./cli/locks/lock-main.ts";
import { runCli } from "./cli/run-cli.ts";
import { processConsole } from "./cli/terminal/process-console.ts";
import { copyMain } from "./adapters/runtimes/copy/copy-child.ts";
import { guardMain } from "./adapters/runtimes/guard/guard-child.ts";
import { launchMain } from "./adapters/runtimes/process/launch.ts";
import { moveMain } from "./adapters/volumes/passes/move-child.ts";
import { registryMain } from "./adapters/images/registry/registry-child.ts";
import { askToJoin } from "./adapters/transports/tls/tls-join.ts";
import { restoreMain } from "./backup/restore-child.ts";
import { unpackMain } from "./adapters/images/oci/layers/unpack.ts";

/** What the agent starts of this program, each in a process of its own. */
const children = new Map<string | undefined, (words: readonly string[]) => number | Promise<number>>([
  ["internal-copy", copyMain],
  ["internal-guard", guardMain],
  ["internal-launch", launchMain],
  ["internal-lock", lockGuardMain],
  ["internal-move", moveMain],
  ["internal-registry", registryMain],
  ["internal-restore", () => restoreMain(askToJoin)],
  ["internal-unpack", unpackMain],
  [launchWord, (words) => programMain(words, { console: processConsole(), env: process.env, exitCode: 0 })],
]);
const argv = process.argv.slice(2);
process.exit(await main());

async function main(): Promise<number> {
  const child = children.get(argv[0]);
  if (child !== undefined) return child(argv.slice(1));
  if (isLockCommand(argv)) return lockMain(argv);
  reachSystemPrograms([...selfCommand(), ...argv], process.env);
  return runCli(argv, { console: processConsole(), env: process.env, exitCode: 0 });
}
