/**
 * The commands that need Linux. Every other command also runs on macOS, and test/client-portability.test.ts checks the
 * modules that it can load.
 */
import { commandScopeOf } from "../client/connection/command-scope.ts";
import { CommandFailure, type ReportedProblem } from "../client/failures.ts";
import { destinationOf, type AgentFlags } from "./remote/destination.ts";
import type { CommandEntry } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";

/** Loads the function that registers each command. */
export const linuxCommands = {
  up: async () => (await import("./machine/agent/up.ts")).registerUp,
  down: async () => (await import("./machine/agent/down.ts")).registerDown,
  doctor: async () => (await import("./machine/doctor.ts")).registerDoctor,
  install: async () => (await import("./machine/systemd/install.ts")).registerInstall,
  uninstall: async () => (await import("./machine/systemd/install.ts")).registerUninstall,
  vm: async () => (await import("./machine/vm.ts")).registerVm,
  lock: async () => (await import("./locks/lock.ts")).registerLock,
  lab: async () => (await import("../lab/cli.ts")).registerLab,
  chaos: async () => (await import("../lab/chaos-cli.ts")).registerChaos,
} satisfies Record<string, () => Promise<CommandEntry["register"]>>;

export type LinuxCommandEntry = Omit<CommandEntry, "name" | "register"> & {
  readonly name: keyof typeof linuxCommands;
};

export function isLinux({ platform = process.platform }: Pick<CliContext, "platform">): boolean {
  return platform === "linux";
}

/** Throws CommandFailure if the command needs Linux, and this computer lacks it. `args` are its names and flags. */
export function refuseWithoutLinux(args: readonly string[], flags: AgentFlags, context: CliContext): void {
  const [name = ""] = args;
  if (isLinux(context) || !Object.hasOwn(linuxCommands, name)) return;
  const { reach, command } = commandScopeOf(args);
  // These commands act on the selected machine, which may be remote.
  const mayBeRemote = reach === "machine" || reach === "named-machine";
  if (mayBeRemote && destinationOf(flags, context.env).hosts.length > 0) return;
  const wayOut = mayBeRemote ? "select a machine with --host ssh://MACHINE" : "run it on a Linux machine";
  throw new CommandFailure({
    code: "unsupported",
    message: `muster ${command || name} needs Linux, so ${wayOut}`,
  });
}

/** Replaces the advice to start an agent, on a computer that cannot run one. */
export function withoutLocalAgent(problem: ReportedProblem): ReportedProblem {
  return {
    ...problem,
    message: `${problem.message}, and an agent runs only on Linux`,
    next: "select a fleet with MUSTER_HOST=ssh://MACHINE or muster context add NAME ssh://MACHINE, or create one with muster node add --new-fleet MACHINE",
  };
}
